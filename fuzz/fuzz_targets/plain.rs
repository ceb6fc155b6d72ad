//! The message of PLAIN. Exactly two messages let each user in.
#![no_main]

use ottla_fuzz::sasl::{USERS, begin, send};
use security::sasl::{Grant, Mechanism};

libfuzzer_sys::fuzz_target!(|message: &[u8]| {
    let is_of = |user: &&str| {
        let rest = message.strip_prefix(user.as_bytes()).unwrap_or(message);
        rest == format!("\0{user}\0{user}").as_bytes()
    };
    let login = send(&mut begin(Mechanism::Plain), message).and_then(|it| it.login);
    assert_eq!(
        login.map(|it| it.grant),
        USERS.into_iter().find(is_of).map(Grant::user)
    );
});
