//! Both libraries copy tokio's TCP types, but share no trait.

/// Implements [`env::Network`] for `$host` with the TCP of `$library`.
macro_rules! network {
    ($host:ty, $library:ident, $split:path => ($reader:ty, $writer:ty)) => {
        impl env::Network for $host {
            type Connection = Stream;
            type Listener = Socket;

            async fn listen(&self, _host: &str, port: u16) -> std::io::Result<Socket> {
                $library::net::TcpListener::bind((std::net::Ipv4Addr::UNSPECIFIED, port))
                    .await
                    .map(Socket)
            }

            async fn connect(&self, host: &str, port: u16) -> std::io::Result<Stream> {
                $library::net::TcpStream::connect((host, port))
                    .await
                    .map(Stream)
            }
        }

        pub struct Socket($library::net::TcpListener);

        impl env::Listener for Socket {
            type Connection = Stream;

            async fn accept(&mut self) -> std::io::Result<Stream> {
                self.0.accept().await.map(|(stream, _)| Stream(stream))
            }

            fn local_addr(&self) -> std::net::SocketAddr {
                self.0.local_addr().expect("it is bound")
            }
        }

        pub struct Stream($library::net::TcpStream);

        impl env::Connection for Stream {
            type Reader = $reader;
            type Writer = $writer;

            fn peer_addr(&self) -> std::net::SocketAddr {
                self.0.peer_addr().expect("it is connected")
            }

            fn local_addr(&self) -> std::net::SocketAddr {
                self.0.local_addr().expect("it is connected")
            }

            fn split(self) -> (Self::Reader, Self::Writer) {
                $split(self.0)
            }
        }
    };
}

pub(crate) use network;
