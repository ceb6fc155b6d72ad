//! A simulated broker whose behaviour a test defines.

use bytes::Bytes;
use env::{Env, Listener, Network, Spawner};
use ottla_client::ClientOptions;
use protocol::api_versions_response::ApiVersion;
use protocol::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::{
    ApiKey, ApiVersionsResponse, Message, MetadataResponse, Reader, RequestHeader, Str,
    decode_request_header, encode_response, response_header_version,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use world::network::SimConnection;
use world::{Profile, SimEnv, World};

const PORT: u16 = 9092;

/// Runs `client` with one broker, which calls `serve` for each connection.
pub fn with_broker<B, F, T>(
    serve: impl Fn(SimConnection) -> B + Clone + Send + Sync + 'static,
    client: impl FnOnce(SimEnv, ClientOptions) -> F,
) -> T
where
    B: Future<Output = ()> + Send + 'static,
    F: Future<Output = T> + Send + 'static,
    T: Send + 'static,
{
    with_brokers(1, move |_, _, socket| serve(socket), client)
}

/// The same with brokers 1 to `count`. `serve` gets the id of its broker.
pub fn with_brokers<B, F, T>(
    count: i32,
    serve: impl Fn(i32, SimEnv, SimConnection) -> B + Clone + Send + Sync + 'static,
    client: impl FnOnce(SimEnv, ClientOptions) -> F,
) -> T
where
    B: Future<Output = ()> + Send + 'static,
    F: Future<Output = T> + Send + 'static,
    T: Send + 'static,
{
    let mut world = World::new(1, Profile::calm());
    for id in 1..=count {
        let serve = serve.clone();
        world.start_node(&address(id).host, move |env| {
            let serve = serve.clone();
            async move {
                let mut listener = env.network().listen("0.0.0.0", PORT).await.unwrap();
                loop {
                    let socket = listener.accept().await.unwrap();
                    env.spawner()
                        .spawn("connection", serve(id, env.clone(), socket));
                }
            }
        });
    }
    let node = world.start_node("client", |_| std::future::pending());
    let options = ClientOptions::new(&format!("broker:{PORT}")).unwrap();
    let client = client(world.env(node), options);
    world.block_on(node, client).unwrap()
}

pub fn address(node_id: i32) -> MetadataResponseBroker {
    MetadataResponseBroker {
        node_id,
        host: match node_id {
            1 => Str::from("broker"),
            _ => Str::from(format!("broker-{node_id}")),
        },
        port: PORT.into(),
        rack: None,
    }
}

/// Reads the next request. `None` if the client has closed the connection.
pub async fn request(input: &mut (impl AsyncRead + Unpin)) -> Option<(RequestHeader, Reader)> {
    let mut size = [0u8; 4];
    input.read_exact(&mut size).await.ok()?;
    let mut frame = vec![0u8; u32::from_be_bytes(size) as usize];
    input.read_exact(&mut frame).await.ok()?;
    let mut reader = Reader::new(Bytes::from(frame));
    let header = decode_request_header(&mut reader).unwrap();
    Some((header, reader))
}

pub async fn answer<M: Message>(
    output: &mut (impl AsyncWrite + Unpin),
    header: &RequestHeader,
    message: &M,
) {
    let header_version = response_header_version(header.api_key, header.api_version);
    let id = header.correlation_id;
    let frames = encode_response(id, header_version, message, header.api_version).unwrap();
    for frame in frames {
        output.write_all(&frame).await.unwrap();
    }
}

/// A response with APIs and their highest versions.
pub fn versions(apis: &[(ApiKey, i16)]) -> ApiVersionsResponse {
    let api = |(key, max_version): &(ApiKey, i16)| ApiVersion {
        api_key: key.0,
        min_version: 1,
        max_version: *max_version,
    };
    ApiVersionsResponse {
        api_keys: apis.iter().map(api).collect(),
        ..ApiVersionsResponse::default()
    }
}

/// A response with a topic whose leader is this broker.
pub fn metadata(topic: &str, partitions: i32) -> MetadataResponse {
    let partition = |partition_index| MetadataResponsePartition {
        partition_index,
        leader_id: 1,
        ..MetadataResponsePartition::default()
    };
    MetadataResponse {
        brokers: vec![address(1)],
        topics: vec![MetadataResponseTopic {
            name: Some(Str::from(topic)),
            partitions: (0..partitions).map(partition).collect(),
            ..MetadataResponseTopic::default()
        }],
        ..MetadataResponse::default()
    }
}
