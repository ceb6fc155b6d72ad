//! Users read and write on three nodes, under a quota. Meanwhile their rules and passwords change, and
//! nodes lose power. `OTTLA_TEST_SEEDS=100` runs more seeds.
//!
//! The oracle: a login, a write or a read succeeds only if a policy allows it that a node could have
//! had during the request, and is refused only if such a policy forbids it. A policy is out of use
//! when all nodes have shown the next one; no restart may bring it back.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex};

use channel::{Credentials, Dialer};
use env::entropy::ChaCha8Rng;
use env::{Env, Spawner};
use protocol::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use protocol::{AlterUserScramCredentialsRequest, DescribeAclsRequest, Str};
use rand_core::Rng;
use security::Secret;
use security::acl::{ANY, Acl, Operation, Pattern, Permission, Resource};
use security::quota::{Kind, USER};
use security::sasl::scram::{Hash, Salt};
use types::ErrorCode;
use world::SimEnv;

use crate::answers::produce;
use crate::nodes::{Nodes, founder, host};
use crate::secured::{SCRAM, add, allow, plain, quota, secure};
use crate::site::{PORT, Wire, await_a_record, pause};

const TOPIC: Str = Str::from_static("shop-orders");
const USERS: [&str; 2] = ["ann", "ben"];
const PASSWORDS: [&str; 2] = ["old", "new"];

#[derive(Clone, Copy, Debug, Default)]
struct Account {
    password: Option<usize>,
    /// Which of [`rules`] exist.
    rules: [bool; 4],
}

fn rules(user: &str) -> [Acl; 4] {
    let literal = |operation, name| allow(user, operation, Resource::Topic, name);
    let prefixed = |operation, name| Acl {
        pattern: Pattern::Prefixed,
        ..literal(operation, name)
    };
    [
        literal(Operation::Write, "shop-orders"),
        prefixed(Operation::Read, "shop-"),
        literal(Operation::All, "*"),
        Acl {
            permission: Permission::Deny,
            ..prefixed(Operation::Write, "sh")
        },
    ]
}

#[derive(Clone, Copy, Debug)]
enum Deed {
    LogIn(usize),
    Write,
    Read,
}

impl Account {
    fn permits(self, deed: Deed) -> bool {
        let [write, read, all, no_write] = self.rules;
        match deed {
            Deed::LogIn(password) => self.password == Some(password),
            Deed::Write => (write || all) && !no_write,
            Deed::Read => read || all,
        }
    }
}

#[derive(Debug, Default)]
pub struct Oracle {
    policies: Vec<[Account; 2]>,
    oldest_in_use: usize,
    /// Logins, writes and reads; of each the refused and the allowed ones.
    counts: [[usize; 2]; 3],
    pub violations: Vec<String>,
}

type Shared = Arc<Mutex<Oracle>>;

impl Oracle {
    fn judge(&mut self, since: usize, user: usize, deed: Deed, succeeded: bool) {
        let kind = match deed {
            Deed::LogIn(_) => 0,
            Deed::Write => 1,
            Deed::Read => 2,
        };
        self.counts[kind][usize::from(succeeded)] += 1;
        let possible = &self.policies[since..];
        if !possible
            .iter()
            .any(|it| it[user].permits(deed) == succeeded)
        {
            self.violations.push(format!(
                "{deed:?} of user {user}: {succeeded} under {possible:?}"
            ));
        }
    }
}

fn below(random: &mut ChaCha8Rng, count: usize) -> usize {
    random.next_u32() as usize % count
}

async fn tenant(env: SimEnv, mut random: ChaCha8Rng, user: usize, oracle: Shared) {
    let logins = PASSWORDS.map(|it| Credentials::new(SCRAM, USERS[user], Secret::new(it)));
    let oldest = || oracle.lock().unwrap().oldest_in_use;
    loop {
        pause(&env, 50).await;
        let Some(mut wire) =
            Wire::try_at(&env, &host(1 + below(&mut random, 3) as i32), PORT).await
        else {
            continue;
        };
        let (since, password) = (oldest(), below(&mut random, 2));
        let login = wire.log_in(&logins[password]).await;
        // If the broker's proof is wrong, the broker has accepted the client's.
        let is_accepted = match &login {
            Err(error) if error.kind() != ErrorKind::PermissionDenied => continue,
            Err(error) => error.to_string().contains("not confirmed"),
            Ok(()) => true,
        };
        oracle
            .lock()
            .unwrap()
            .judge(since, user, Deed::LogIn(password), is_accepted);
        for deed in [Deed::Write, Deed::Read, Deed::Write, Deed::Read] {
            let since = oldest();
            let code = match deed {
                Deed::Write => (wire.ask(&produce(&TOPIC, 1_000), 9, 2_000).await)
                    .map(|it| it.responses[0].partition_responses[0].error_code),
                _ => (wire.ask(&await_a_record(&TOPIC, 50), 12, 2_000).await)
                    .map(|it| it.responses[0].partitions[0].error_code),
            };
            match code.map(ErrorCode) {
                None => break,
                Some(code @ (ErrorCode::NONE | ErrorCode::TOPIC_AUTHORIZATION_FAILED)) => oracle
                    .lock()
                    .unwrap()
                    .judge(since, user, deed, code.is_none()),
                Some(_) => {}
            }
        }
    }
}

async fn admin_at(env: &SimEnv, node: i32) -> Wire {
    loop {
        pause(env, 50).await;
        if let Some(mut wire) = Wire::try_at(env, &host(node), PORT).await
            && wire.log_in(&plain("admin")).await.is_ok()
        {
            return wire;
        }
    }
}

async fn administrator(env: SimEnv, mut random: ChaCha8Rng, oracle: Shared) {
    let salt = Salt::derive(b"", Hash::Sha256, "");
    let salted = PASSWORDS.map(|it| Hash::Sha256.salted_password(&Secret::new(it), &salt));
    let mut policy = [Account::default(); 2];
    loop {
        let [user, rule, password, node] = [2, 4, 2, 3].map(|count| below(&mut random, count));
        policy[user].password = Some(password);
        policy[user].rules[rule] ^= true;
        oracle.lock().unwrap().policies.push(policy);

        let upsertion = ScramCredentialUpsertion {
            name: USERS[user].into(),
            mechanism: Hash::Sha256 as i8,
            iterations: salt.iterations,
            salt: salt.bytes.clone(),
            salted_password: salted[password].expose().to_vec().into(),
        };
        let change = AlterUserScramCredentialsRequest {
            deletions: Vec::new(),
            upsertions: vec![upsertion],
        };
        let node = 1 + node as i32;
        while (admin_at(&env, node).await.ask(&change, 0, 60_000).await)
            .is_none_or(|it| it.results[0].error_code != 0)
        {}
        while !admin_at(&env, node)
            .await
            .set_acls(&rules(USERS[user])[rule..=rule], policy[user].rules[rule])
            .await
        {}
        // The rule follows the password in the log, so a node that shows it has both.
        let count = policy
            .iter()
            .flat_map(|it| it.rules)
            .filter(|it| *it)
            .count();
        for node in 1..=3 {
            while rules_at(&env, node).await != Some(count) {}
        }
        oracle.lock().unwrap().oldest_in_use += 1;
        pause(&env, 500).await;
    }
}

async fn rules_at(env: &SimEnv, node: i32) -> Option<usize> {
    let all = DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };
    let answer = admin_at(env, node).await.ask(&all, 3, 2_000).await?;
    Some(answer.resources.iter().map(|it| it.acls.len()).sum())
}

/// Runs until the policy has changed 40 times.
pub fn run(seed: u64) -> Oracle {
    let dialer = Dialer {
        tls: None,
        sasl: Some(Credentials::new(SCRAM, "node", Secret::new("of nodes")).into()),
    };
    let mut nodes = Nodes::new(seed, 3, |n| {
        let mut config = secure(founder(n), 5_000);
        (config.security.to_brokers, config.security.to_controllers) =
            (dialer.clone(), dialer.clone());
        config.static_configs.insert(
            "metadata.log.max.record.bytes.between.snapshots".into(),
            "2000".into(),
        );
        config
    });
    let (client, env) = (nodes.client, nodes.world.env(nodes.client));
    nodes.world.block_on(client, prepare(env.clone())).unwrap();
    let oracle = Arc::new(Mutex::new(Oracle {
        policies: vec![Default::default()],
        ..Oracle::default()
    }));
    let mut streams = (0..).map(|id| nodes.world.stream("tenants", id));
    for (user, random) in (0..USERS.len()).zip(&mut streams) {
        env.spawner()
            .spawn("tenant", tenant(env.clone(), random, user, oracle.clone()));
    }
    env.spawner().spawn(
        "administrator",
        administrator(env.clone(), streams.next().unwrap(), oracle.clone()),
    );
    let mut random = streams.next().unwrap();
    for _ in 0..100 {
        nodes.pause(1_000 + below(&mut random, 12_000) as u64);
        if oracle.lock().unwrap().oldest_in_use >= 40 {
            return std::mem::take(&mut oracle.lock().unwrap());
        }
        let node = 1 + below(&mut random, 3) as i32;
        nodes.lose_power(node);
        nodes.pause(below(&mut random, 2_000) as u64);
        nodes.start(node);
        nodes.ready(node).unwrap();
    }
    panic!("seed {seed}: the policy no longer changes");
}

async fn prepare(env: SimEnv) {
    let (mut admin, mut request) = (
        admin_at(&env, 1).await,
        protocol::CreateTopicsRequest::default(),
    );
    // A user with the name of the nodes must not lock them out.
    let mut namesake = AlterUserScramCredentialsRequest::default();
    namesake.upsertions.push(ScramCredentialUpsertion {
        name: "node".into(),
        mechanism: Hash::Sha256 as i8,
        iterations: 4096,
        salt: "salt".into(),
        salted_password: vec![0; 32].into(),
    });
    assert_eq!(admin.call(&namesake, 0).await.results[0].error_code, 0);
    let topic = add(&mut request.topics);
    (topic.name, topic.num_partitions, topic.replication_factor) = (TOPIC, 1, 3);
    assert_eq!(admin.call(&request, 7).await.topics[0].error_code, 0);
    assert_eq!(
        admin
            .call(&quota((USER, USERS[0]), Kind::Produce, 1_000.0), 1)
            .await
            .entries[0]
            .error_code,
        0
    );
}

#[test]
#[allow(
    clippy::disallowed_methods,
    reason = "only the number of runs comes from outside"
)]
fn nobody_does_what_the_policy_forbids() {
    let seeds = std::env::var("OTTLA_TEST_SEEDS").map_or(2, |it| it.parse().unwrap());
    let mut total = [0; 6];
    for seed in 0..seeds {
        let oracle = run(seed);
        assert_eq!(oracle.violations.first(), None, "seed {seed}");
        total
            .iter_mut()
            .zip(oracle.counts.as_flattened())
            .for_each(|(sum, count)| *sum += count);
    }
    assert!(!total.contains(&0), "an outcome never occurs: {total:?}");
}
