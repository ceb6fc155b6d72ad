//! Randomness.

pub use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;
use types::Uuid;

/// The only source of randomness.
pub trait Entropy: Clone + Send + Sync + 'static {
    /// A generator for one purpose, named by `label` and `id`. Each purpose has its own, so that one more random number in
    /// one place changes nothing elsewhere. In the simulator, two calls with the same name return equal generators within
    /// one run of a process. In production they are unrelated.
    fn stream(&self, label: &'static str, id: u64) -> ChaCha8Rng;
}

/// A random id for a process, a directory or a client.
#[doc(hidden)]
pub fn fresh_id(random: &mut ChaCha8Rng) -> Uuid {
    let mut bytes = [0; 16];
    random.fill_bytes(&mut bytes);
    Uuid::from_random(bytes)
}
