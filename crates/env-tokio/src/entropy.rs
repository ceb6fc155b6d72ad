//! Random numbers from one seed.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::Entropy;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seed {
    /// A seed of the operating system. No two streams are equal.
    OperatingSystem,
    /// For tests. Streams with the same name are equal.
    Fixed(u64),
}

/// Named ChaCha8 generators from one seed.
#[derive(Clone, Debug)]
pub struct TokioEntropy {
    root: Arc<Root>,
}

#[derive(Debug)]
struct Root {
    generator: ChaCha8Rng,
    /// The number of the next stream. Not used with a fixed seed.
    next: Option<AtomicU64>,
}

impl TokioEntropy {
    /// # Errors
    /// The operating system has no random bytes.
    pub fn new(seed: Seed) -> io::Result<TokioEntropy> {
        let (generator, next) = match seed {
            Seed::OperatingSystem => {
                let bytes = crate::os::random_seed()?;
                (ChaCha8Rng::from_seed(bytes), Some(AtomicU64::new(0)))
            }
            Seed::Fixed(seed) => (ChaCha8Rng::seed_from_u64(seed), None),
        };
        Ok(TokioEntropy {
            root: Arc::new(Root { generator, next }),
        })
    }
}

impl Entropy for TokioEntropy {
    fn stream(&self, label: &'static str, id: u64) -> ChaCha8Rng {
        let number = match &self.root.next {
            Some(next) => next.fetch_add(1, Ordering::Relaxed),
            None => name_hash(label, id),
        };
        // Each stream has its own key, so its numbers say nothing about other streams.
        let mut parent = self.root.generator.clone();
        parent.set_stream(number);
        let mut seed = [0; 32];
        parent.fill_bytes(&mut seed);
        ChaCha8Rng::from_seed(seed)
    }
}

/// FNV-1a of the label, a separator and the id. A simple hash is enough, because all names come
/// from the program.
fn name_hash(label: &str, id: u64) -> u64 {
    let separator = [0xff];
    let bytes = label.bytes().chain(separator).chain(id.to_le_bytes());
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draw(entropy: &TokioEntropy, label: &'static str, id: u64) -> u64 {
        entropy.stream(label, id).next_u64()
    }

    #[test]
    fn streams_of_a_fixed_seed_depend_on_their_name_alone() {
        let (a, b) = (
            TokioEntropy::new(Seed::Fixed(7)).unwrap(),
            TokioEntropy::new(Seed::Fixed(7)).unwrap(),
        );
        assert_eq!(draw(&a, "retry", 1), draw(&b, "retry", 1));
        assert_eq!(draw(&a, "retry", 1), draw(&a, "retry", 1));
        assert_ne!(draw(&a, "retry", 1), draw(&a, "retry", 2));
        assert_ne!(draw(&a, "retry", 1), draw(&a, "ids", 1));
        let other = TokioEntropy::new(Seed::Fixed(8)).unwrap();
        assert_ne!(draw(&a, "retry", 1), draw(&other, "retry", 1));
    }

    #[test]
    fn streams_of_the_operating_system_are_never_alike() {
        let (a, b) = (
            TokioEntropy::new(Seed::OperatingSystem).unwrap(),
            TokioEntropy::new(Seed::OperatingSystem).unwrap(),
        );
        let drawn = [
            draw(&a, "ids", 1),
            draw(&a, "ids", 1),
            draw(&b, "ids", 1),
            draw(&b, "ids", 1),
        ];
        for (i, one) in drawn.iter().enumerate() {
            assert!(!drawn[..i].contains(one), "a stream repeats: {drawn:?}");
        }
    }
}
