//! Changes passwords and rules, and asks the brokers for theirs. After the last fault it lets the
//! tenants in, so that they can finish.

use std::time::Duration;

use client::admin::NewTopic;
use client::{
    Admin, ClientOptions, Error, Producer, ProducerOptions, ProducerRecord, Repeat, Result,
};
use protocol::AlterUserScramCredentialsRequest;
use protocol::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use security::acl::Operation::{All, Alter, Read, Write};
use security::acl::Pattern::{Literal, Prefixed};
use security::acl::Permission::{Allow, Deny};
use security::acl::Resource::{Cluster, Group, Topic};
use security::acl::{Acl, CLUSTER};
use security::quota::{Entity, Kind};
use security::sasl::scram::{ITERATIONS_DEFAULT, Salt};
use security::{Principal, Secret};
use types::{BrokerId, ErrorCode, TimestampMs};
use world::SimEnv;
use world::seed::Draw;

use super::requests::value;
use super::{
    ADMINISTRATOR, GROUP, HASH, LOAD, NODE, PASSWORDS, TOPIC, Tenants, USERS, as_super_user, oracle,
};
use crate::cluster::{PORT, host_of};
use crate::oracles::access::Deed;
use crate::workloads::Client;

const RETRY_MS: u64 = 150;

pub(super) async fn run(client: &Client, spec: &Tenants) {
    let options = ClientOptions {
        security: as_super_user(ADMINISTRATOR),
        ..client.options()
    };
    let mut it = Administrator {
        client,
        admin: Admin::new(&client.env, options),
        salted: PASSWORDS.map(|it| {
            HASH.salted_password(
                &Secret::new(it),
                &Salt {
                    bytes: it.into(),
                    iterations: ITERATIONS_DEFAULT,
                },
            )
        }),
    };
    while let Err(error) = it.prepare(spec).await {
        client.judge(&error);
        client.sleep_ms(RETRY_MS).await;
    }
    let (mut dice, judge) = (client.dice(), |error| client.judge(&error));
    while !client.history.is_draining() {
        let user = USERS[dice.index(USERS.len())];
        let changed = match dice.below(16) {
            0 => it.admin.set_password(user, HASH, None).await,
            // A user with their name must not lock the nodes out.
            1 => it.set_password(NODE, 0).await,
            2..6 => it.set_password(user, dice.index(2)).await,
            6 | 7 => it.shut_out_readers().await,
            _ => {
                let rules = rules(user);
                it.toggle(&rules[dice.index(rules.len())]).await
            }
        };
        changed.unwrap_or_else(judge);
        it.show(client.some_broker(&mut dice))
            .await
            .unwrap_or_else(judge);
        client.pause(&mut dice, spec.pause_ms_max).await;
    }
    // A change whose answer was lost can still arrive, so once is not enough.
    while client
        .history
        .unfinished()
        .iter()
        .any(|it| USERS.contains(&&**it))
    {
        it.let_in().await.unwrap_or_else(judge);
        client.sleep_ms(RETRY_MS).await;
    }
}

/// The first two are enough to write and to read.
fn rules(user: &str) -> [Acl; 8] {
    let rule = |permission, user, operation, resource, pattern, name: &str| Acl {
        resource,
        pattern,
        name: name.into(),
        principal: Principal::user(user),
        host: "*".into(),
        operation,
        permission,
    };
    [
        rule(Allow, user, Write, Topic, Literal, TOPIC),
        rule(Allow, user, Read, Topic, Prefixed, "shop-"),
        rule(Allow, "*", All, Topic, Literal, "*"),
        rule(Allow, user, All, Topic, Literal, "shop"),
        rule(Allow, user, Read, Group, Literal, GROUP),
        rule(Allow, user, Alter, Cluster, Literal, CLUSTER),
        rule(Deny, user, Write, Topic, Prefixed, "sh"),
        rule(Deny, user, Read, Topic, Literal, TOPIC),
    ]
}

struct Administrator<'a> {
    client: &'a Client,
    admin: Admin<SimEnv>,
    salted: [Secret; 2],
}

impl Administrator<'_> {
    /// The quotas come before the passwords, so each node that lets a tenant in has them.
    async fn prepare(&mut self, spec: &Tenants) -> Result<()> {
        let topic = NewTopic::new(TOPIC)
            .partitions(1)
            .config("retention.ms", "-1");
        for (_, created) in self.admin.create_topics(&[topic], false).await? {
            match created {
                Err(error) if error.code() != Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {
                    return Err(error);
                }
                _ => {}
            }
        }
        // The default would count for the other clients until they have a quota of their own.
        for (user, rate) in [
            (Some(LOAD.into()), spec.load_bytes_per_second),
            (None, spec.bytes_per_second),
        ] {
            let entity = Entity {
                user: Some(user),
                ..Entity::default()
            };
            let quotas = [Kind::Produce, Kind::Fetch].map(|kind| (kind, Some(rate as f64)));
            self.admin.set_quotas(&entity, &quotas).await?;
        }
        self.let_in().await
    }

    async fn let_in(&mut self) -> Result<()> {
        for user in USERS {
            for (index, rule) in rules(user).iter().enumerate() {
                let is_wrong = if self.exists(rule) {
                    rule.permission == Deny
                } else {
                    index < 2
                };
                if is_wrong {
                    self.toggle(rule).await?;
                }
            }
            if !oracle(self.client, |it, _| {
                it.newest().permits(user, Deed::LogIn(PASSWORDS[0]))
            }) {
                self.set_password(user, 0).await?;
            }
        }
        Ok(())
    }

    /// Takes the right to read while fetches wait, and then writes a record that they must not get.
    async fn shut_out_readers(&mut self) -> Result<()> {
        let client = self.client;
        self.let_in().await?;
        client.sleep_ms(2 * RETRY_MS).await;
        let denials = USERS.map(|user| {
            let [.., may_not_read] = rules(user);
            may_not_read
        });
        self.admin.create_acls(&denials).await?;
        for broker in client.scenario.cluster.brokers() {
            self.show(broker).await?;
        }
        let options = ProducerOptions {
            idempotent: false,
            allow_auto_create: false,
            linger: Duration::ZERO,
            delivery_timeout: client.options().timeout,
            ..ProducerOptions::default()
        };
        let producer = Producer::new(&client.env, client.options(), options)?;
        let record = ProducerRecord {
            timestamp: Some(TimestampMs(0)),
            ..ProducerRecord::new(TOPIC, value(oracle(client, |it, _| it.new_record())))
        };
        let delivered = producer.send(record).await?.await;
        delivered.map(drop).map_err(|failed| failed.error)
    }

    fn exists(&self, rule: &Acl) -> bool {
        oracle(self.client, |it, _| it.newest().rules().contains(rule))
    }

    async fn toggle(&mut self, rule: &Acl) -> Result<()> {
        match self.exists(rule) {
            true => self.admin.delete_acls(std::slice::from_ref(rule)).await?,
            false => self.admin.create_acls(std::slice::from_ref(rule)).await?,
        }
        self.client.history.exercised("rule-changed");
        Ok(())
    }

    async fn set_password(&mut self, user: &str, index: usize) -> Result<()> {
        let request = AlterUserScramCredentialsRequest {
            deletions: Vec::new(),
            upsertions: vec![ScramCredentialUpsertion {
                name: user.into(),
                mechanism: HASH as i8,
                iterations: ITERATIONS_DEFAULT,
                salt: PASSWORDS[index].into(),
                salted_password: self.salted[index].expose().to_vec().into(),
            }],
        };
        let cluster = self.admin.cluster();
        let asked = cluster.call_any(
            Repeat::WhenNotDone,
            cluster.deadline(),
            |_| request.clone(),
            |it| Error::check(it.results[0].error_code, None),
        );
        asked.await?;
        self.client.history.exercised("password-changed");
        Ok(())
    }

    /// Shows the oracle how far a broker is. It does not wait for one that is down.
    async fn show(&mut self, node: BrokerId) -> Result<()> {
        let before = oracle(self.client, |it, _| it.shown(node));
        // An admin client that never asks for metadata knows only this broker.
        let options = ClientOptions {
            security: as_super_user(ADMINISTRATOR),
            timeout: Duration::from_millis(300),
            ..ClientOptions::new(&format!("{}:{PORT}", host_of(node)))?
        };
        let rules = Admin::new(&self.client.env, options).list_acls().await?;
        oracle(self.client, |it, judge| {
            it.listed((node, before), &rules, judge)
        });
        Ok(())
    }
}
