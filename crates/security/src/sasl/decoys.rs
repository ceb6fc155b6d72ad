//! The SCRAM challenges of users that do not exist.
//!
//! A challenge tells a stranger the salt and the iterations of a user. So an unknown name gets a decoy, which must pass
//! for a real salt in three ways:
//!
//! * The stranger cannot compute it, because it is derived from a secret of the cluster.
//! * It is the same on all nodes and after a restart, because that secret is in the metadata log.
//! * It has the iterations, the length and the alphabet of some real salt. These differ between the tools that create users.

use std::sync::Arc;

use bytes::Bytes;
use protocol::UserScramCredentialRecord;
use types::SharedMap;

use super::scram::{Credential, Hash, ITERATIONS_DEFAULT, Salt};
use crate::Secret;

const BASE_36: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";
/// A salt has the first of these that fits, or else any bytes.
const ALPHABETS: [&[u8]; 4] = [
    b"0123456789abcdef",
    BASE_36,
    b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ",
    b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ+/",
];
/// Each one costs a hash in every login.
const SHAPES_MAX: usize = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decoys {
    secret: Option<Arc<Credential>>,
    /// How many credentials have each shape.
    shapes: SharedMap<(Hash, Shape), usize>,
}

impl Decoys {
    /// The metadata log keeps the secret as the credential of a user with this name. So every build can read the record,
    /// and keeps it in its snapshots. No build lets such a user log in, or changes it.
    pub const USER: &str = "";

    /// Derives the secret from `seed`, which it does not reveal.
    #[must_use]
    pub fn new(seed: &[u8]) -> Decoys {
        let salt = Salt::derive(b"", Hash::Sha256, Decoys::USER);
        let mut decoys = Decoys::default();
        decoys.set_secret(Credential::new(Hash::Sha256, salt, &Secret::new(seed)));
        decoys
    }

    #[must_use]
    pub fn has_secret(&self) -> bool {
        self.secret.is_some()
    }

    pub fn set_secret(&mut self, secret: Credential) {
        self.secret = Some(Arc::new(secret));
    }

    #[must_use]
    pub fn to_record(&self) -> Option<UserScramCredentialRecord> {
        Some(self.secret.as_ref()?.to_record(Decoys::USER))
    }

    /// Notes that a real user has this credential.
    pub fn add(&mut self, credential: &Credential) {
        let key = (credential.hash, Shape::of(&credential.salt));
        let count = self.shapes.get(&key).copied().unwrap_or(0);
        self.shapes.insert(key, count + 1);
    }

    pub fn remove(&mut self, credential: &Credential) {
        let key = (credential.hash, Shape::of(&credential.salt));
        if let Some(count @ 2..) = self.shapes.remove(&key) {
            self.shapes.insert(key, count - 1);
        }
    }

    /// The salt of a user without a stored credential.
    ///
    /// A name takes the shape for which it has the highest hash. So it keeps its salt when users come and go, unless the
    /// first user of a shape comes or the last one goes.
    #[must_use]
    pub fn salt_of_user(&self, hash: Hash, user: &str) -> Salt {
        let key = hash.hmac(self.key(), format!("user,{user}").as_bytes());
        let shapes = self.shapes.keys().filter(|(it, _)| *it == hash);
        let best = (shapes.take(SHAPES_MAX).map(|(_, shape)| *shape))
            .max_by_key(|shape| hash.hmac(&key, &shape.label(0)));
        best.unwrap_or(Shape::USUAL).salt(hash, &key)
    }

    /// The salt of a delegation token, whether it exists or not. It differs from that of a user with the same name,
    /// because equal salts would show that the user does not exist.
    #[must_use]
    pub fn salt_of_token(&self, hash: Hash, id: &str) -> Salt {
        Salt::derive(self.key(), hash, &format!("token,{id}"))
    }

    fn key(&self) -> &[u8] {
        match &self.secret {
            Some(it) => it.server_key.expose(),
            None => &[],
        }
    }
}

/// What the salts of one tool have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    iterations: i32,
    bytes: usize,
    /// Its place in [`ALPHABETS`].
    alphabet: Option<usize>,
}

impl Shape {
    /// That of [`Salt::derive`].
    const USUAL: Shape = Shape {
        iterations: ITERATIONS_DEFAULT,
        bytes: 25,
        alphabet: Some(1),
    };

    fn of(salt: &Salt) -> Shape {
        let fits = |alphabet: &&[u8]| salt.bytes.iter().all(|it| alphabet.contains(it));
        Shape {
            iterations: salt.iterations,
            bytes: salt.bytes.len(),
            alphabet: ALPHABETS.iter().position(fits),
        }
    }

    /// The input of a hash. It differs for each shape and each `purpose`.
    fn label(self, purpose: usize) -> Vec<u8> {
        let alphabet = self.alphabet.unwrap_or(ALPHABETS.len());
        format!("{},{},{alphabet},{purpose}", self.iterations, self.bytes).into_bytes()
    }

    fn salt(self, hash: Hash, key: &[u8]) -> Salt {
        let random = (1..).flat_map(|block| hash.hmac(key, &self.label(block)));
        let mut bytes: Vec<u8> = random.take(self.bytes).collect();
        if let Some(alphabet) = self.alphabet.map(|it| ALPHABETS[it]) {
            // Java's tools write a number of 130 bits. With 26 digits, it is between 10… and 1o….
            if alphabet == BASE_36 && self.bytes == 26 {
                (bytes[0], bytes[1]) = (1, bytes[1] % 25);
            }
            for byte in &mut bytes {
                *byte = alphabet[usize::from(*byte) % alphabet.len()];
            }
        }
        Salt {
            bytes: Bytes::from(bytes),
            iterations: self.iterations,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const HASH: Hash = Hash::Sha256;

    fn credential(salt: &[u8], iterations: i32) -> Credential {
        let bytes = Bytes::copy_from_slice(salt);
        Credential::new(HASH, Salt { bytes, iterations }, &Secret::new(""))
    }

    fn salts(decoys: &Decoys) -> Vec<Salt> {
        let names = (0..50).map(|it| format!("user-{it}"));
        names.map(|it| decoys.salt_of_user(HASH, &it)).collect()
    }

    fn shapes(decoys: &Decoys) -> BTreeSet<Shape> {
        salts(decoys).iter().map(Shape::of).collect()
    }

    #[test]
    fn a_decoy_depends_on_the_secret_that_the_record_has() {
        let (decoys, mut restored) = (Decoys::new(b"one"), Decoys::default());
        restored.set_secret(Credential::from_record(&decoys.to_record().unwrap()).unwrap());
        assert_eq!(salts(&restored), salts(&decoys));
        let others = salts(&Decoys::new(b"two"));
        assert!(salts(&decoys).iter().all(|it| !others.contains(it)));
        assert_ne!(
            decoys.salt_of_user(HASH, "ann"),
            decoys.salt_of_token(HASH, "ann")
        );
    }

    #[test]
    fn decoys_have_the_shapes_of_the_real_salts() {
        let mut decoys = Decoys::new(b"one");
        let usual = Shape::of(&Salt::derive(b"", HASH, "ann"));
        assert_eq!(shapes(&decoys), [usual].into());
        let real = [
            credential(b"1bvz0yq5xk3m8r2t7w9c4n6hjd", 8192),
            credential(&[200; 64], 4096),
        ];
        real.iter().for_each(|it| decoys.add(it));
        let expected = real.iter().map(|it| Shape::of(&it.salt));
        assert_eq!(shapes(&decoys), expected.collect());
        decoys.remove(&real[1]);
        assert!(salts(&decoys).iter().all(|it| it.bytes[0] == b'1'));
    }

    #[test]
    fn another_user_of_a_known_shape_changes_no_decoy() {
        let mut decoys = Decoys::new(b"one");
        decoys.add(&credential(b"xx", 8192));
        decoys.add(&credential(b"xxx", 4096));
        let before = salts(&decoys);
        decoys.add(&credential(b"yy", 8192));
        assert_eq!(salts(&decoys), before);
        decoys.remove(&credential(b"xx", 8192));
        assert_eq!(salts(&decoys), before);
    }
}
