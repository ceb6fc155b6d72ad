//! What sources and sinks have in common: a name, settings, and a number of tasks.

use env::Env;

use crate::{Context, Definition, Mistakes, Settings};

/// A kind of connector. A value of the type is one running task.
pub trait Connector<E: Env>: Sized + Send + 'static {
    /// The names and the settings.
    fn describe() -> Description;

    /// Finds mistakes that no single setting shows. It runs before settings are stored and before each
    /// start of a task, if each setting is valid by itself.
    fn check(_settings: &Settings) -> Mistakes {
        Mistakes::default()
    }

    /// Finds mistakes that only the other system shows, such as a wrong password. It runs after
    /// [`Connector::check`], before settings are stored. It must change nothing, and is dropped after
    /// ten seconds.
    fn validate(_context: &Context<E>) -> impl Future<Output = Mistakes> + Send {
        async { Mistakes::default() }
    }

    /// How many tasks share the work, from 1 to `tasks_max`. All get the same settings, and find their
    /// share with [`Context::task`]. The worker divides the partitions among the tasks of a sink.
    fn task_count(_settings: &Settings, tasks_max: usize) -> usize {
        tasks_max
    }

    /// What only one connector may use at a time, such as a file. The worker refuses a second connector with
    /// an equal claim, unless the first is stopped.
    fn claims(_context: &Context<E>) -> Vec<Claim> {
        Vec::new()
    }

    /// What remains in the other system when the connector is deleted, and how to remove it.
    fn note_on_deletion(_settings: &Settings) -> Option<String> {
        None
    }

    /// Lets `ottla-connect verify` read the connector's tables, if it has any.
    fn side(_context: &Context<E>) -> Option<crate::verify::Side> {
        None
    }
}

/// Something that only one connector may use at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Claim {
    /// The setting that names it.
    pub setting: &'static str,
    /// Words such as `the file /data/a.txt`. Two claims with the same words are equal.
    pub what: String,
}

impl Claim {
    /// A claim of `what`, which `setting` names.
    pub fn new(setting: &'static str, what: impl Into<String>) -> Claim {
        let what = what.into();
        Claim { setting, what }
    }
}

/// The names and the settings of a kind of connector.
#[derive(Clone, Debug)]
#[must_use]
#[non_exhaustive]
pub struct Description {
    /// The value of `connector.class`.
    pub class: &'static str,
    /// Further values of `connector.class`. Each also works without its package.
    pub aliases: Vec<&'static str>,
    /// The connector's own settings. The worker handles `name`, `tasks.max`, `topics`, converters,
    /// transforms and `errors.*`.
    pub definition: Definition,
    /// Defaults for the worker's settings, such as `value.converter`.
    pub defaults: Vec<(&'static str, &'static str)>,
    /// See [`Description::dialect`].
    pub dialects: Vec<Description>,
}

impl Description {
    /// A description without aliases.
    pub fn new(class: &'static str, definition: Definition) -> Description {
        Description {
            class,
            aliases: Vec::new(),
            definition,
            defaults: Vec::new(),
            dialects: Vec::new(),
        }
    }

    /// Adds a further name, such as that of a Java class with the same settings.
    pub fn alias(mut self, alias: &'static str) -> Description {
        self.aliases.push(alias);
        self
    }

    /// Adds a further class for the same connector, with its own settings and defaults.
    pub fn dialect(mut self, dialect: Description) -> Description {
        self.dialects.push(dialect);
        self
    }

    /// Changes the default of one of the worker's settings for this kind of connector.
    pub fn default(mut self, setting: &'static str, value: &'static str) -> Description {
        self.defaults.push((setting, value));
        self
    }
}
