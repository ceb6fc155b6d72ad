//! The options that say where the cluster is, and the settings of Kafka's clients.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use admin::connect;
use admin::output::tell;
use anyhow::Result;
use clap::Args;
use client::{Admin, Config, Error, Repeat, Topic};
use env_tokio::TokioEnv;
use protocol::{DescribeClusterRequest, DescribeClusterResponse, Request, Str};

use super::usage;

#[derive(Debug, Args)]
pub(super) struct Brokers {
    /// Some brokers of the cluster [default: bootstrap.servers of --command-config].
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        required_unless_present = "command_config"
    )]
    pub bootstrap_server: Option<String>,
    /// File with settings of the client, such as those for TLS and SASL.
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<PathBuf>,
}

impl Brokers {
    pub fn config(&self) -> Result<Config> {
        let mut settings = Settings::read(self.command_config.as_deref(), &[])?;
        settings.set("bootstrap.servers", self.bootstrap_server.as_ref());
        settings.config("adminclient-1")
    }

    pub fn ask<T>(&self, script: impl AsyncFnOnce(&mut Admin<TokioEnv>) -> Result<T>) -> Result<T> {
        ask(self.config()?, script)
    }
}

pub(super) fn ask<T>(
    config: Config,
    script: impl AsyncFnOnce(&mut Admin<TokioEnv>) -> Result<T>,
) -> Result<T> {
    connect::run(None, async |env, _| {
        script(&mut Admin::new(&env, config.client)).await
    })
}

/// For scripts that can also talk to the controllers.
#[derive(Debug, Args)]
pub(super) struct Nodes {
    /// Some brokers of the cluster.
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        required_unless_present_any = ["bootstrap_controller", "command_config"]
    )]
    pub bootstrap_server: Option<String>,
    /// Some controllers of the cluster.
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        conflicts_with = "bootstrap_server"
    )]
    pub bootstrap_controller: Option<String>,
    /// File with settings of the client, such as those for TLS and SASL.
    #[arg(long, value_name = "FILE")]
    pub command_config: Option<PathBuf>,
}

impl Nodes {
    /// With `--bootstrap-controller`, the script talks to the active controller. It must not ask for metadata.
    pub fn ask<T>(&self, script: impl AsyncFnOnce(&mut Admin<TokioEnv>) -> Result<T>) -> Result<T> {
        let bootstrap = self.bootstrap_server.as_ref();
        let brokers = Brokers {
            bootstrap_server: bootstrap.or(self.bootstrap_controller.as_ref()).cloned(),
            command_config: self.command_config.clone(),
        };
        brokers.ask(async |admin| {
            if self.bootstrap_controller.is_some() {
                let all = self.describe(admin, false).await?;
                let mut options = admin.cluster().options().clone();
                if let Some(active) = all
                    .brokers
                    .iter()
                    .find(|it| it.broker_id == all.controller_id)
                {
                    options.bootstrap =
                        vec![(active.host.to_string(), u16::try_from(active.port)?)];
                }
                *admin = Admin::new(&admin.cluster().env().clone(), options);
            }
            script(admin).await
        })
    }

    /// The id of the cluster, and its brokers or its controllers.
    pub async fn describe(
        &self,
        admin: &mut Admin<TokioEnv>,
        include_fenced_brokers: bool,
    ) -> client::Result<DescribeClusterResponse> {
        let request = DescribeClusterRequest {
            endpoint_type: if self.bootstrap_controller.is_some() {
                2
            } else {
                1
            },
            include_fenced_brokers,
            ..Default::default()
        };
        let check =
            |it: &DescribeClusterResponse| Error::check(it.error_code, it.error_message.as_deref());
        call(admin, request, check).await
    }
}

/// Sends a request for which the admin client has no method. It is repeated only if it had no effect.
pub(super) async fn call<R: Request>(
    admin: &mut Admin<TokioEnv>,
    request: R,
    check: fn(&R::Response) -> client::Result<()>,
) -> client::Result<R::Response> {
    let (cluster, build) = (admin.cluster(), |_| request.clone());
    let deadline = cluster.deadline();
    cluster
        .call_any(Repeat::WhenNotDone, deadline, build, check)
        .await
}

/// Fails if the topic does not exist.
pub(super) async fn topic(admin: &mut Admin<TokioEnv>, name: &str) -> client::Result<Topic> {
    let mut found = admin.describe_topics(&[Str::from(name)]).await?;
    found.pop().expect("each name has a result").1
}

/// Settings with the names of Kafka's Java client.
pub(super) struct Settings {
    values: BTreeMap<String, String>,
    /// Those of the command line. A file can have settings for other programs, too.
    given: Vec<String>,
}

impl Settings {
    /// `properties` take precedence over the file.
    pub fn read(file: Option<&Path>, properties: &[(String, String)]) -> Result<Settings> {
        let of_file = file.map(admin::settings_file::read_file).transpose()?;
        let values = of_file
            .into_iter()
            .flatten()
            .chain(properties.iter().cloned());
        Ok(Settings {
            values: values.collect(),
            given: properties.iter().map(|(key, _)| key.clone()).collect(),
        })
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub fn take(&mut self, key: &str) -> Option<String> {
        self.values.remove(key)
    }

    /// Sets the value of an option, if it was given.
    pub fn set(&mut self, key: &str, value: Option<impl ToString>) {
        self.values
            .extend(value.map(|value| (key.to_owned(), value.to_string())));
    }

    pub fn set_default(&mut self, key: &str, value: &str) {
        self.values
            .entry(key.to_owned())
            .or_insert_with(|| value.to_owned());
    }

    /// Fails if nothing has read one of the settings of the command line. For those of the file it warns.
    pub fn finish(self) -> Result<()> {
        self.values.keys().try_for_each(|key| self.refuse(key))
    }

    fn refuse(&self, key: &str) -> Result<()> {
        if self.given.iter().any(|given| given == key) {
            return Err(usage(format!("Ottla does not support the property {key}")));
        }
        match connect::target::shown_key(key, &self.values[key]) {
            shown if shown == key => tell!("WARN Ottla ignores the property {key}"),
            hidden => tell!("WARN Ottla ignores {hidden}"),
        }
        Ok(())
    }

    pub fn config(mut self, default_client_id: &str) -> Result<Config> {
        self.set_default("client.id", default_client_id);
        let properties = pki::Properties::new(self.values.clone());
        let security = pki::dialer(&properties)?;
        let mut known = Vec::new();
        for key in properties.unread() {
            let setting = (key, self.values[key].as_str());
            match is_setting_of_client(setting) {
                true => known.push(setting),
                false => self.refuse(key)?,
            }
        }
        let mut config =
            Config::from_properties(known).map_err(|error| usage(error.to_string()))?;
        config.client.security = security;
        Ok(config)
    }
}

fn is_setting_of_client(setting: (&str, &str)) -> bool {
    let is_of_security = ["security.", "ssl.", "sasl."]
        .iter()
        .any(|it| setting.0.starts_with(it));
    let alone = Config::from_properties([("bootstrap.servers", "localhost"), setting]);
    !is_of_security && !alone.is_err_and(|error| error.to_string().contains("no such setting"))
}
