//! Why a key has no effect, or is refused.

pub(super) const LATER: &str = "Ottla does not have this yet.";
pub(super) const NODE_LOGIN: &str =
    "Nodes authenticate to each other with SCRAM, PLAIN or certificates.";
pub(super) const JVM: &str = "Ottla loads no Java classes.";
pub(super) const THREADS: &str = "Ottla runs one shard per core.";
pub(super) const PURGATORY: &str = "Ottla has no purgatory.";
pub(super) const METRICS: &str = "Ottla has metrics of its own, at /metrics.";
pub(super) const CHECKPOINT: &str = "Ottla writes this down whenever it changes.";
pub(super) const METALOG: &str = "Ottla sizes its metadata log itself.";
pub(super) const REPORTERS: &str =
    "Ottla loads no Java classes. Prometheus reads its metrics at /metrics.";
pub(super) const CONTROLLERS: &str = "The quorum uses only the first one.";
pub(super) const TEST: &str = "It exists for the tests of Apache Kafka.";
pub(super) const LOADBUF: &str = "Ottla sizes its buffers by what they hold.";
pub(super) const TIER: &str = "Ottla has tiered storage built in: see ottla.objects.url.";
pub(super) const COPY_LAG: &str = "New replicas and a restore start from the bucket, so Ottla delays no upload. ottla.objects.chunk.bytes and ottla.objects.chunk.ms decide when it uploads.";
pub(super) const KERBEROS: &str = "Ottla has no Kerberos.";
