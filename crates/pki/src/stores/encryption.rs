//! Decrypts with a password: PBES2 (RFC 8018), the older ciphers of PKCS12, and the keys of JKS.

use anyhow::{Context as _, Result, bail, ensure};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use der::Decode;
use der::asn1::ObjectIdentifier;
use pkcs5::pbes2::{self, Kdf};
use pkcs12::cms::cert::x509::spki::AlgorithmIdentifierOwned;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};

use super::{WrongPassword, jks};
use crate::certificate::sequence;

pub(super) const CONVERT: &str = "write a key anew with `openssl pkcs8 -topk8 -v2 aes256`, or a store with `keytool -importkeystore`";

const JKS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.4.1.42.2.17.1.1");
/// Java has the same limit.
const ROUNDS_MAX: i64 = 5_000_000;
/// The product of scrypt's three parameters. It stands for 1 GiB.
const SCRYPT_COST_MAX: u128 = 1 << 23;

/// Turns an EncryptedPrivateKeyInfo into a key in PKCS#8.
pub(super) fn decrypt_key(der: &[u8], password: &str) -> Result<Vec<u8>> {
    let info = EncryptedPrivateKeyInfo::from_der(der).ok();
    let info = info.context("the encrypted key is damaged: copy the file again")?;
    decrypt(
        &info.encryption_algorithm,
        info.encrypted_data.as_bytes(),
        password,
    )
}

pub(super) fn decrypt(
    algorithm: &AlgorithmIdentifierOwned,
    encrypted: &[u8],
    password: &str,
) -> Result<Vec<u8>> {
    let unknown = || {
        format!(
            "Ottla does not know this encryption ({}): {CONVERT}",
            algorithm.oid
        )
    };
    let parameters = algorithm.parameters.as_ref();
    let old = || -> Result<Pkcs12PbeParams> {
        let old: Pkcs12PbeParams =
            (parameters.and_then(|it| it.decode_as().ok())).with_context(unknown)?;
        limit_rounds(old.iterations.into())?;
        Ok(old)
    };
    let plain = match algorithm.oid {
        pbes2::PBES2_OID => {
            let scheme = parameters.and_then(|it| pbes2::Parameters::try_from(it.to_ref()).ok());
            let scheme = scheme.with_context(unknown)?;
            limit_cost(&scheme.kdf)?;
            scheme.decrypt(password, encrypted).ok()
        }
        pkcs12::PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC => {
            decrypt_old::<des::TdesEde3>(&old()?, 24, encrypted, password)
        }
        pkcs12::PKCS_12_PBE_WITH_SHAAND128_BIT_RC2_CBC => {
            decrypt_old::<rc2::Rc2>(&old()?, 16, encrypted, password)
        }
        pkcs12::PKCS_12_PBEWITH_SHAAND40_BIT_RC2_CBC => {
            decrypt_old::<rc2::Rc2>(&old()?, 5, encrypted, password)
        }
        JKS => jks::unprotect(encrypted, password),
        _ => bail!(unknown()),
    };
    // One wrong password in 256 gives a valid padding.
    (plain.filter(|it| sequence(it).is_some())).context(WrongPassword)
}

pub(super) fn limit_rounds(rounds: i64) -> Result<()> {
    ensure!(
        (1..=ROUNDS_MAX).contains(&rounds),
        "the password is hashed {rounds} times, and Ottla allows {ROUNDS_MAX}: {CONVERT}"
    );
    Ok(())
}

fn limit_cost(kdf: &Kdf) -> Result<()> {
    if let Some(it) = kdf.scrypt() {
        let cost = u128::from(it.cost_parameter)
            * u128::from(it.block_size)
            * u128::from(it.parallelization);
        ensure!(
            cost <= SCRYPT_COST_MAX,
            "scrypt would need more than 1 GiB for the password: {CONVERT}"
        );
    }
    (kdf.pbkdf2()).map_or(Ok(()), |it| limit_rounds(it.iteration_count.into()))
}

/// RFC 7292, appendix C. Java up to 11.0.11 and OpenSSL 1 write these by default.
fn decrypt_old<C: BlockCipherDecrypt + KeyInit>(
    parameters: &Pkcs12PbeParams,
    key_bytes: usize,
    encrypted: &[u8],
    password: &str,
) -> Option<Vec<u8>> {
    let (salt, rounds) = (parameters.salt.as_bytes(), parameters.iterations);
    let derive =
        |kind, length| derive_key_utf8::<sha1::Sha1>(password, salt, kind, rounds, length).ok();
    let (key, iv) = (
        derive(Pkcs12KeyType::EncryptionKey, key_bytes)?,
        derive(Pkcs12KeyType::Iv, 8)?,
    );
    let cipher = cbc::Decryptor::<C>::new_from_slices(&key, &iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(encrypted).ok()
}
