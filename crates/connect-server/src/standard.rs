//! The plugins that `ottla-connect` has.

use connect::Worker;
use env_tokio::TokioEnv;

pub(crate) fn standard() -> Worker<TokioEnv> {
    Worker::new()
        .source::<postgres::PostgresSource<TokioEnv>>()
        .sink::<postgres::PostgresSink<TokioEnv>>()
        .sink::<connect_objects::ObjectSink<TokioEnv>>()
        .sink::<crate::http_sink::HttpSink>()
        .converter(connect_avro::plugin())
        .converter(connect_avro::protobuf_plugin())
        .converter(connect_avro::json_schema_plugin())
        .provide(postgres::Tls(crate::postgres_tls::connector))
}
