//! An environment behind trait objects.
//!
//! Generic code and each `async fn` are compiled in the crate that uses them. So the background tasks of the
//! client run on [`AnyEnv`], and start in functions that return a boxed future. They are then compiled once,
//! here, and not in each build of an application. For the same reason, generic code leaves the changes of a `BTreeMap`
//! to functions without type parameters: each type of map brings thousands of lines.

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::entropy::ChaCha8Rng;
use env::{
    Allocation, Clock, Connection, Disk, DiskEntry, Entropy, Env, File, Listener, Network,
    OpenOptions, Spawner, SyncKind, Task,
};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use types::{Mono, Wall};

/// It has the clock, the network, the tasks and the random numbers of another environment, but no disk.
#[derive(Clone)]
pub struct AnyEnv(Arc<dyn Parts>);

impl AnyEnv {
    pub fn of<E: Env>(env: &E) -> AnyEnv {
        let same = (env as &dyn Any).downcast_ref::<AnyEnv>();
        same.map_or_else(|| AnyEnv(Arc::new(env.clone())), AnyEnv::clone)
    }
}

type Work = Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>;

trait Parts: Send + Sync {
    fn mono(&self) -> Mono;
    fn wall(&self) -> Wall;
    fn sleep_until(&self, at: Mono) -> BoxFuture<'static, ()>;
    fn stream(&self, label: &'static str, id: u64) -> ChaCha8Rng;
    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Socket>>;
    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> AnyTask;
    fn offload(&self, name: &'static str, work: Work) -> BoxFuture<'static, Box<dyn Any + Send>>;
    fn yield_now(&self) -> BoxFuture<'static, ()>;
}

impl<E: Env> Parts for E {
    fn mono(&self) -> Mono {
        self.clock().mono()
    }

    fn wall(&self) -> Wall {
        self.clock().wall()
    }

    fn sleep_until(&self, at: Mono) -> BoxFuture<'static, ()> {
        Box::pin(self.clock().sleep_until(at))
    }

    fn stream(&self, label: &'static str, id: u64) -> ChaCha8Rng {
        self.entropy().stream(label, id)
    }

    fn connect<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Socket>> {
        Box::pin(async move {
            let socket = self.network().connect(host, port).await?;
            let (peer, local) = (socket.peer_addr(), socket.local_addr());
            let (reader, writer) = socket.split();
            Ok(Socket {
                peer,
                local,
                halves: (Box::new(reader), Box::new(writer)),
            })
        })
    }

    fn spawn(&self, name: &'static str, future: BoxFuture<'static, ()>) -> AnyTask {
        AnyTask(Box::new(self.spawner().spawn(name, future)))
    }

    fn offload(&self, name: &'static str, work: Work) -> BoxFuture<'static, Box<dyn Any + Send>> {
        Box::pin(self.spawner().offload(name, work))
    }

    fn yield_now(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.spawner().yield_now())
    }
}

impl Env for AnyEnv {
    type Clock = AnyEnv;
    type Entropy = AnyEnv;
    type Network = AnyEnv;
    type Disk = Absent;
    type Spawner = AnyEnv;

    const SIM: bool = false;

    fn clock(&self) -> &AnyEnv {
        self
    }

    fn entropy(&self) -> &AnyEnv {
        self
    }

    fn network(&self) -> &AnyEnv {
        self
    }

    fn disk(&self) -> &Absent {
        &Absent
    }

    fn spawner(&self) -> &AnyEnv {
        self
    }
}

impl Clock for AnyEnv {
    fn mono(&self) -> Mono {
        Parts::mono(&*self.0)
    }

    fn wall(&self) -> Wall {
        Parts::wall(&*self.0)
    }

    fn sleep_until(&self, at: Mono) -> impl Future<Output = ()> + Send + 'static {
        Parts::sleep_until(&*self.0, at)
    }
}

impl Entropy for AnyEnv {
    fn stream(&self, label: &'static str, id: u64) -> ChaCha8Rng {
        Parts::stream(&*self.0, label, id)
    }
}

impl Network for AnyEnv {
    type Connection = Socket;
    type Listener = Absent;

    async fn listen(&self, _: &str, _: u16) -> io::Result<Self::Listener> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Socket> {
        Parts::connect(&*self.0, host, port).await
    }
}

impl Spawner for AnyEnv {
    type Task = AnyTask;

    fn spawn(
        &self,
        name: &'static str,
        future: impl Future<Output = ()> + Send + 'static,
    ) -> AnyTask {
        Parts::spawn(&*self.0, name, Box::pin(future))
    }

    fn offload<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send + 'static {
        let result = Parts::offload(&*self.0, name, Box::new(|| Box::new(work())));
        async { *result.await.downcast().expect("the work has returned it") }
    }

    fn yield_now(&self) -> impl Future<Output = ()> + Send + 'static {
        Parts::yield_now(&*self.0)
    }
}

pub struct Socket {
    peer: SocketAddr,
    local: SocketAddr,
    halves: (
        Box<dyn AsyncRead + Unpin + Send>,
        Box<dyn AsyncWrite + Unpin + Send>,
    ),
}

impl Connection for Socket {
    type Reader = Box<dyn AsyncRead + Unpin + Send>;
    type Writer = Box<dyn AsyncWrite + Unpin + Send>;

    fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    fn local_addr(&self) -> SocketAddr {
        self.local
    }

    fn split(self) -> (Self::Reader, Self::Writer) {
        self.halves
    }
}

pub struct AnyTask(Box<dyn Handle>);

trait Handle: Send + Sync {
    fn abort(&self);
    fn ended(self: Box<Self>) -> BoxFuture<'static, ()>;
}

impl<T: Task> Handle for T {
    fn abort(&self) {
        Task::abort(self);
    }

    fn ended(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(Task::ended(*self))
    }
}

impl Task for AnyTask {
    fn abort(&self) {
        Handle::abort(&*self.0);
    }

    fn ended(self) -> impl Future<Output = ()> + Send + 'static {
        Handle::ended(self.0)
    }
}

/// What a client never uses: a disk, its files, and a listener. Each call fails.
#[derive(Clone)]
pub struct Absent;

macro_rules! unsupported {
    ($($name:ident($($argument:ty),*) -> $output:ty;)*) => {$(
        fn $name(&self, $(_: $argument),*) -> impl Future<Output = io::Result<$output>> + Send + 'static {
            std::future::ready(Err(io::ErrorKind::Unsupported.into()))
        }
    )*};
}

impl Disk for Absent {
    type File = Absent;

    unsupported! {
        open(&Path, OpenOptions) -> Absent;
        rename(&Path, &Path) -> ();
        remove_file(&Path) -> ();
        remove_dir(&Path) -> ();
        create_dir_all(&Path) -> ();
        list(&Path) -> Vec<DiskEntry>;
        sync_dir(&Path) -> ();
        free_bytes(&Path) -> u64;
        lock_dir(&Path) -> ();
    }
}

impl File for Absent {
    unsupported! {
        read_at(u64, usize) -> Bytes;
        write_at(u64, Vec<Bytes>) -> ();
        sync(SyncKind) -> ();
        allocate(u64, u64, Allocation) -> ();
        set_len(u64) -> ();
        len() -> u64;
    }
}

impl Listener for Absent {
    type Connection = Socket;

    async fn accept(&mut self) -> io::Result<Socket> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn local_addr(&self) -> SocketAddr {
        SocketAddr::from(([0; 4], 0))
    }
}
