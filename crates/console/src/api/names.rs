//! Names that people type into the forms of Access.
//!
//! Brokers compare names exactly, and a page does not show spaces at their ends. So a typing error would make a user,
//! a rule or a quota that looks right and matches nobody. The command line takes any name as it is.

use crate::problem::Problem;

/// One name of a resource or a client, without the spaces around it.
pub(super) fn one(text: &str) -> Result<&str, Problem> {
    checked(text, |it| matches!(it, ',' | ';'))
}

pub(super) fn user(text: &str) -> Result<&str, Problem> {
    // The subject of a certificate has commas and spaces: `CN=shop,O=Acme Inc`.
    let is_subject = text.split(',').all(|it| it.contains('='));
    let name = checked(text, |it| {
        it == ';' || (!is_subject && (it == ',' || it.is_whitespace()))
    })?;
    Ok(name.strip_prefix("User:").map_or(name, str::trim_start))
}

fn checked(text: &str, separates: impl Fn(char) -> bool) -> Result<&str, Problem> {
    let name = text.trim();
    let is_invisible = |it: char| {
        it.is_control()
            || matches!(
                it,
                '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}'
            )
    };
    if name.contains(is_invisible) {
        return Err(Problem::invalid("the name has an invisible character")
            .next("type it instead of pasting it"));
    }
    if name.contains(separates) {
        return Err(Problem::invalid(format!("`{name}` looks like several names"))
            .next("enter one at a time. If it is one name, use the command line, which takes it as it is"));
    }
    Ok(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_one_trimmed_name() {
        for (typed, name) in [
            ("carl ", "carl"),
            ("\u{a0}User:carl", "carl"),
            ("CN=shop,O=Acme Inc", "CN=shop,O=Acme Inc"),
        ] {
            assert_eq!(user(typed).ok(), Some(name));
        }
        for wrong in [
            "dan, carl",
            "dan carl",
            "dan;carl",
            "CN=a;CN=b",
            "carl\u{200b}",
        ] {
            assert!(user(wrong).is_err(), "{wrong}");
        }
    }
}
