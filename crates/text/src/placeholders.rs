//! Finds Kafka's placeholders in the value of a setting, such as `${env:NAME}` and `${file:PATH:KEY}`.

/// One `${provider:place}`.
pub struct Placeholder<'a> {
    /// The position of its `$`.
    pub start: usize,
    /// All of it, with the braces.
    pub text: &'a str,
    /// What stands before the first colon.
    pub provider: &'a str,
    /// What follows that colon.
    pub place: &'a str,
}

/// The placeholders in their order. `${topic}` is none, because it names no provider.
#[must_use]
pub fn placeholders(text: &str) -> Vec<Placeholder<'_>> {
    let (mut all, mut end) = (Vec::new(), 0);
    while let Some(start) = text[end..].find("${").map(|it| end + it)
        && let Some(length) = text[start..].find('}')
    {
        end = start + length + 1;
        if let Some((provider, place)) = text[start + 2..end - 1].split_once(':') {
            let text = &text[start..end];
            all.push(Placeholder {
                start,
                text,
                provider,
                place,
            });
        }
    }
    all
}
