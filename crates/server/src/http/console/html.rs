//! HTML in which all text is escaped. Only string constants can become markup.

#[derive(Default)]
pub(super) struct Html(String);

/// `open` is the name of the element with its attributes.
pub(super) fn element(open: &'static str, children: impl IntoIterator<Item = Html>) -> Html {
    let name = open.split(' ').next().unwrap_or(open);
    let inner: String = children.into_iter().map(|it| it.0).collect();
    Html(format!("<{open}>{inner}</{name}>"))
}

/// An element that contains only text.
pub(super) fn leaf(open: &'static str, content: impl ToString) -> Html {
    element(open, [text(&content.to_string())])
}

/// The same for a message of the command line. It gets a capital, a stop, and `code` for its backticks.
pub(super) fn sentence(open: &'static str, message: &str) -> Html {
    let mut message = format!("{message}.");
    if let Some(first) = message.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    let parts = message.split('`').zip([false, true].into_iter().cycle());
    element(
        open,
        parts.map(|(part, is_code)| {
            if is_code {
                leaf("code", part)
            } else {
                text(part)
            }
        }),
    )
}

/// How full something is, from 0 to 1.
pub(super) fn meter(part: f64) -> Html {
    Html(format!(
        "<meter aria-label=Used high=0.85 optimum=0 value={part:.2}></meter>"
    ))
}

fn text(text: &str) -> Html {
    Html(
        text.replace('&', "&amp;")
            .replace('<', "&lt;")
            .replace('>', "&gt;"),
    )
}

impl Html {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}
