//! The message of OAUTHBEARER, and its token. Only valid claims that the provider has signed get in.
//!
//! Input: a byte that chooses the signer, and lines with the message, the header and the claims. In
//! the message, `$` stands for the token.
#![no_main]

use ottla_fuzz::sasl::{begin, jwt, send};
use security::sasl::Mechanism;
use serde_json::Value;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    exchange(data);
});

fn exchange(data: &[u8]) -> Option<()> {
    let signer = usize::from(data.first()? % 2);
    let mut lines = data[1..].splitn(3, |byte| *byte == b'\n');
    let (message, header, claims) = (lines.next()?, lines.next()?, lines.next()?);
    let message = String::from_utf8_lossy(message).replacen('$', &jwt(signer, header, claims), 1);
    let login = send(&mut begin(Mechanism::OAuthBearer), message.as_bytes())?.login?;

    let [header, claims] =
        [header, claims].map(|it| serde_json::from_slice::<Value>(it).expect("it is JSON"));
    assert_eq!(signer, 0);
    assert_eq!(header["alg"], "EdDSA");
    assert_eq!(claims["iss"], "idp");
    assert_eq!(claims["sub"], login.grant.principal.name());
    let audience = &claims["aud"];
    assert!(
        audience == "ottla"
            || audience
                .as_array()
                .is_some_and(|it| it.contains(&"ottla".into()))
    );
    assert!(claims["exp"].as_f64() > Some(1_000.0));
    assert!(claims["nbf"].as_f64() < Some(1_000.001));
    assert!(login.lifetime_ms > 0, "the session outlasts the token");
    Some(())
}
