//! Both messages of SCRAM. Only a proof of this very exchange gets in, and only as its signer.
//!
//! Input: a byte that chooses the hash and the signer, the first message, a line break, and the second
//! message. In that, `$` stands for the nonce. The signer adds its proof.
#![no_main]

use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_fuzz::sasl::{NONCE, USERS, begin, proof, salted_token, send};
use security::Secret;
use security::sasl::Mechanism;
use security::sasl::scram::{Client, Hash};

static TOKENS: LazyLock<[Vec<u8>; 2]> = LazyLock::new(|| Hash::ALL.map(salted_token));

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    exchange(data);
});

fn exchange(data: &[u8]) -> Option<()> {
    let (choice, text) = (
        usize::from(*data.first()?),
        String::from_utf8_lossy(&data[1..]),
    );
    let (first, second) = text.split_once('\n')?;
    let hash = Hash::ALL[choice % 2];
    let (key, signer) = match choice / 2 % 5 {
        it @ (0 | 1) => (Some(USERS[it].as_bytes()), Some((USERS[it], false))),
        2 => (Some(&TOKENS[choice % 2][..]), Some((USERS[0], true))),
        // The key of users that do not exist.
        3 => (Some(&[][..]), None),
        _ => (None, None),
    };
    // A hostile broker sends the same bytes to our client.
    let (client, _) = Client::begin(hash, USERS[0], false, "A".into());
    let _ = client.prove(first.as_bytes(), |_| Secret::new(""));

    let mut session = begin(Mechanism::Scram(hash));
    let challenge = send(&mut session, first.as_bytes())?.answer;
    assert!(!session.is_open());
    let bare = first.splitn(3, ',').nth(2).expect("it has a header");
    let nonce = &challenge[2..challenge.find(',').expect("a salt follows")];
    assert!(nonce.ends_with(NONCE));
    let mut second = second.replacen('$', nonce, 1);
    if let Some(key) = key {
        let transcript = format!("{bare},{challenge},{second}");
        second = format!("{second},p={}", proof(hash, key, transcript.as_bytes()));
    }
    let grant = send(&mut session, second.as_bytes())?.login?.grant;
    assert_eq!(Some((grant.principal.name(), grant.is_delegated)), signer);
    let binding = BASE64_STANDARD.encode(&first[..first.len() - bare.len()]);
    assert!(second.starts_with(&format!("c={binding},r=")));
    assert!(second.contains(&format!("{nonce},")));
    Some(())
}
