//! The definition of one setting, and the check of its value.

/// One setting of a plugin. A name that ends with a dot defines a family: all settings that start with it.
#[derive(Clone, Debug)]
#[must_use]
#[non_exhaustive]
pub struct Setting {
    /// The name, or the start of the names in a family.
    pub name: &'static str,
    /// The type of the value.
    pub kind: Kind,
    /// A description for users.
    pub doc: &'static str,
    /// The value if the user gives none.
    pub default: Option<String>,
    /// Whether the user must give a value that is not empty.
    pub is_required: bool,
    /// The valid values. If it is empty, any value is valid.
    pub choices: &'static [&'static str],
    /// What the value names outside the worker.
    pub reach: Option<Reach>,
    /// Which part it has in a login to another system.
    pub credential: Option<Credential>,
    /// Further names, such as older spellings.
    pub aliases: Vec<&'static str>,
    range: (i64, i64),
    check: Option<fn(&str) -> Result<(), String>>,
    refusals: Vec<(&'static [&'static str], &'static str)>,
    /// An empty list of values stands for all.
    notes: Vec<(&'static [&'static str], &'static str)>,
    pub(super) expansion: Option<Expansion>,
}

/// Turns a value into other settings with their values. Its error is a sentence.
pub type Expansion = fn(&str) -> Result<Vec<(&'static str, String)>, String>;

/// The type of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the constructors of `Setting` explain them")]
pub enum Kind {
    Boolean,
    String,
    Int,
    Long,
    List,
    Password,
}

/// What a setting names outside the worker. The worker refuses values that its operator has not allowed.
/// If such a setting changes, the user must send the secrets again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// A file or a folder.
    Path,
    /// The name or the address of a host.
    Host,
    /// A port on such a host.
    Port,
    /// A URL, or several with commas. `file:` names a path. Any other scheme names a host.
    Url,
}

/// The part that a setting has in a login to another system, other than that of a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Credential {
    /// See [`Setting::login`].
    Login,
    /// See [`Setting::key_file`].
    KeyFile,
    /// See [`Setting::certificate_file`].
    CertificateFile,
}

impl Setting {
    /// Text, without the spaces around it.
    pub fn string(name: &'static str, doc: &'static str) -> Setting {
        Setting::new(name, Kind::String, doc)
    }

    /// `true` or `false`.
    pub fn boolean(name: &'static str, doc: &'static str) -> Setting {
        Setting::new(name, Kind::Boolean, doc)
    }

    /// An integer of 32 bits.
    pub fn int(name: &'static str, doc: &'static str) -> Setting {
        Setting::new(name, Kind::Int, doc).range(i32::MIN.into(), i32::MAX.into())
    }

    /// An integer of 64 bits.
    pub fn long(name: &'static str, doc: &'static str) -> Setting {
        Setting::new(name, Kind::Long, doc)
    }

    /// Texts with commas between them.
    pub fn list(name: &'static str, doc: &'static str) -> Setting {
        Setting::new(name, Kind::List, doc)
    }

    /// A secret. Responses and logs never show it.
    pub fn password(name: &'static str, doc: &'static str) -> Setting {
        Setting::new(name, Kind::Password, doc)
    }

    fn new(name: &'static str, kind: Kind, doc: &'static str) -> Setting {
        Setting {
            name,
            kind,
            doc,
            default: None,
            is_required: false,
            choices: &[],
            reach: None,
            credential: None,
            range: (i64::MIN, i64::MAX),
            check: None,
            aliases: Vec::new(),
            refusals: Vec::new(),
            notes: Vec::new(),
            expansion: None,
        }
    }

    /// Makes the user give a value.
    pub fn required(mut self) -> Setting {
        self.is_required = true;
        self
    }

    /// Sets the value if the user gives none.
    pub fn default(mut self, value: impl ToString) -> Setting {
        self.default = Some(value.to_string());
        self
    }

    /// Allows only these values, in any case. The plugin gets them as they are spelt here.
    pub fn one_of(mut self, choices: &'static [&'static str]) -> Setting {
        self.choices = choices;
        self
    }

    /// Allows only integers from `min` to `max`, inclusive.
    pub fn range(mut self, min: i64, max: i64) -> Setting {
        self.range = (min, max);
        self
    }

    /// Adds a check of the whole value. Its error is a sentence, such as "It must start with a letter."
    pub fn check(mut self, check: fn(&str) -> Result<(), String>) -> Setting {
        self.check = Some(check);
        self
    }

    /// States that the value names something outside the worker.
    pub fn reaches(mut self, reach: Reach) -> Setting {
        self.reach = Some(reach);
        self
    }

    /// States that the value is sent only to the other system, as the name of a user is. Users of the REST API
    /// can then fill it from a variable or a file, as they can a password. In a URL, that holds behind the host.
    pub fn login(mut self) -> Setting {
        self.credential = Some(Credential::Login);
        self
    }

    /// States that the value is the path of a file with a secret. No other connector may copy that file.
    pub fn key_file(mut self) -> Setting {
        self.credential = Some(Credential::KeyFile);
        self.reaches(Reach::Path)
    }

    /// States that the value is the path of a file with certificates. No other connector may change that file.
    pub fn certificate_file(mut self) -> Setting {
        self.credential = Some(Credential::CertificateFile);
        self.reaches(Reach::Path)
    }

    /// Adds a further name, such as an older spelling. The plugin reads the value under the first name.
    pub fn alias(mut self, name: &'static str) -> Setting {
        self.aliases.push(name);
        self
    }

    /// Refuses values that the Java plugin takes. `reason` is sentences that say why, and what to do.
    pub fn refuses(mut self, values: &'static [&'static str], reason: &'static str) -> Setting {
        self.refusals.push((values, reason));
        self
    }

    /// Accepts `values` with a note in the log and the validation. Without values, any value gets the note.
    pub fn notes(mut self, values: &'static [&'static str], note: &'static str) -> Setting {
        self.notes.push((values, note));
        self
    }

    /// Makes the setting stand for others, as a URL stands for a host and a port.
    pub fn expands(mut self, expansion: Expansion) -> Setting {
        self.expansion = Some(expansion);
        self
    }

    pub(super) fn note(&self, text: &str) -> Option<&'static str> {
        let applies = |values: &[&str]| choose(values, text.trim()).is_ok();
        Some(self.notes.iter().find(|(values, _)| applies(values))?.1)
    }

    /// The value in its normal form.
    pub(super) fn parse(&self, text: &str) -> Result<String, String> {
        let text = text.trim();
        if text.is_empty() && self.is_required {
            return Err("This setting must not be empty.".to_owned());
        }
        let mut refusals = self.refusals.iter();
        if let Some((_, reason)) = refusals.find(|(values, _)| choose(values, text).is_ok()) {
            return Err(format!("Ottla does not support this value. {reason}"));
        }
        let checked = self.normalize(text).and_then(|value| {
            self.check.map_or(Ok(()), |check| check(&value))?;
            Ok(value)
        });
        checked.map_err(|why| self.invalid(text, &why))
    }

    pub(super) fn invalid(&self, text: &str, why: &str) -> String {
        // A URL can contain a password.
        match self.kind == Kind::Password || self.reach == Some(Reach::Url) {
            true => format!("The value is invalid. {why}"),
            false => format!("The value {text:?} is invalid. {why}"),
        }
    }

    fn normalize(&self, text: &str) -> Result<String, String> {
        match self.kind {
            Kind::Boolean => (choose(&["true", "false"], text))
                .map_err(|_| "It must be true or false.".to_owned()),
            Kind::Int | Kind::Long => {
                let (min, max) = self.range;
                let number = text.parse().ok().filter(|it| (min..=max).contains(it));
                (number.map(|it: i64| it.to_string()))
                    .ok_or_else(|| format!("It must be a whole number from {min} to {max}."))
            }
            Kind::List if text.is_empty() => Ok(String::new()),
            Kind::List => {
                let items = text.split(',').map(|it| choose(self.choices, it.trim()));
                Ok(items.collect::<Result<Vec<_>, _>>()?.join(","))
            }
            Kind::String | Kind::Password => choose(self.choices, text),
        }
    }
}

fn choose(choices: &[&str], text: &str) -> Result<String, String> {
    if choices.is_empty() {
        return Ok(text.to_owned());
    }
    let chosen = choices.iter().find(|it| it.eq_ignore_ascii_case(text));
    (chosen.map(|it| (*it).to_owned()))
        .ok_or_else(|| format!("It must be one of: {}.", choices.join(", ")))
}
