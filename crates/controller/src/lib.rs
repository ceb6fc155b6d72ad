//! The controller, which changes the cluster metadata.
//!
//! [`Controller`] is a replayed core (see `state-machine`). It decides on a request with the
//! current image and returns metadata records and a response. Replaying the records produces the
//! next image. Each API has a file. Responses are the same as those of Apache Kafka 4.3.1;
//! `tests/kafka_answers.rs` compares them. The files describe deliberate differences.
//!
//! The controller does not store the log, does not wait, and does not authorise requests.
//!
//! Invariants:
//! * The records of a request are written together or not at all. An error of one topic or resource
//!   does not affect the others in the request.
//! * Topic ids are never reused. They are random, with a new seed for each controller.
//! * The image can apply all records that the controller returns.
//! * Every member of an ISR or an ELR has all committed records (R3; see [`partition`]).
//! * A fenced broker is in no ISR, unless it is the only node (C3).
//! * Broker epochs only grow (C2). Blocks of producer ids never overlap (C10).
//!
//! ## The life of a broker's process
//!
//! ```text
//!                         -- heartbeat, metadata caught up -->
//! registration --> fenced                                      active
//!                    |    <-- timeout, BrokerGone, want_fence --  |
//!                    +------- want_shut_down --> shut down <------+
//! ```

pub mod partition;
pub mod record;

mod acls;
mod allocate_producer_ids;
mod alter_configs;
mod alter_partition;
mod assign_replicas_to_dirs;
mod broker_heartbeat;
mod broker_registration;
mod brokers;
mod client_quotas;
mod controller_registration;
mod create_partitions;
mod create_topics;
mod custody;
mod decided;
mod defaults;
mod delegation_tokens;
mod delete_topics;
mod diskless;
mod draft;
mod durability;
mod elect_leaders;
mod error;
mod files;
mod ids;
mod links;
mod placement;
mod reassignments;
mod reports;
mod schemas_topic;
mod scram_credentials;
mod sessions;
mod settings;
mod share_state;
mod stalls;
mod tiering;
mod unreachable;
mod unregister_broker;
mod update_features;

use metadata::{Image, ImageError, features};
use protocol::{
    AbortTransactionRecord, AllocateProducerIdsRequest, AllocateProducerIdsResponse,
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterConfigsRequest, AlterConfigsResponse,
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, AlterPartitionRequest,
    AlterPartitionResponse, AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, BrokerHeartbeatRequest,
    BrokerHeartbeatResponse, BrokerRegistrationRequest, BrokerRegistrationResponse,
    ControllerRegistrationRequest, ControllerRegistrationResponse, CreateAclsRequest,
    CreateAclsResponse, CreateDelegationTokenRequest, CreateDelegationTokenResponse,
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteAclsRequest, DeleteAclsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    ElectLeadersRequest, ElectLeadersResponse, ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse, FeatureLevelRecord, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse, MetadataRecord, NoOpRecord, OttlaAlterBucketRequest,
    OttlaAlterBucketResponse, OttlaAlterLinkRequest, OttlaAlterLinkResponse, OttlaNoteLinkRequest,
    OttlaNoteLinkResponse, RenewDelegationTokenRequest, RenewDelegationTokenResponse, Str,
    UnregisterBrokerRequest, UnregisterBrokerResponse, UnregisterControllerRequest,
    UnregisterControllerResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use security::Secret;
use security::sasl::scram::Credential;
use state_machine::{Ask, Decision, ReplyTo, StateMachine, Ticket, With};
use types::{BrokerId, Mono, Now};

use draft::Draft;
use sessions::Sessions;

pub use broker_heartbeat::NO_SESSION;
pub use delegation_tokens::SentBy;
pub use placement::choose_replicas;
pub use record::Record;
pub use sessions::BrokerGone;

/// Defines the requests: a name, Kafka's request and response, and the method that decides it.
/// A method `with` a field of [`Soft`] also gets it and the time. One `, at wall` gets the date.
macro_rules! apis {
    ($($name:ident($request:ty) -> $response:ty: $decide:ident $(with $soft:ident)? $(, at $clock:ident)?;)*) => {
        state_machine::requests! {
            Controller: $($name($request),)*
        }

        $(impl Ask<Controller> for $request {
            type Answer = $response;

            fn decide(self, with: With<'_, Controller>, to: ReplyTo<Self>) {
                let mut draft = Draft::new(&with.core.image);
                let response =
                    with.core.$decide(&self, &mut draft $(, &mut with.soft.$soft, with.now.mono)? $(, with.now.$clock)?);
                draft.write(&mut with.out.records);
                with.out.answer(to, response);
            }
        })*
    };
}

apis! {
    CreateTopics(CreateTopicsRequest) -> CreateTopicsResponse: create_topics;
    DeleteTopics(DeleteTopicsRequest) -> DeleteTopicsResponse: delete_topics;
    CreatePartitions(CreatePartitionsRequest) -> CreatePartitionsResponse: create_partitions;
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest) -> IncrementalAlterConfigsResponse:
        incremental_alter_configs;
    AlterConfigs(AlterConfigsRequest) -> AlterConfigsResponse: alter_configs;
    UpdateFeatures(UpdateFeaturesRequest) -> UpdateFeaturesResponse: update_features;
    RegisterBroker(BrokerRegistrationRequest) -> BrokerRegistrationResponse:
        register_broker with sessions;
    BrokerHeartbeat(BrokerHeartbeatRequest) -> BrokerHeartbeatResponse:
        broker_heartbeat with sessions;
    BrokerGone(BrokerGone) -> (): broker_gone with sessions;
    NoteCustody(metadata::custody::Note) -> (): note_custody;
    AllocateProducerIds(AllocateProducerIdsRequest) -> AllocateProducerIdsResponse:
        allocate_producer_ids;
    AlterPartition(AlterPartitionRequest) -> AlterPartitionResponse: alter_partition with sessions;
    ElectLeaders(ElectLeadersRequest) -> ElectLeadersResponse: elect_leaders with sessions;
    AlterPartitionReassignments(AlterPartitionReassignmentsRequest) -> AlterPartitionReassignmentsResponse:
        alter_reassignments;
    ListPartitionReassignments(ListPartitionReassignmentsRequest) -> ListPartitionReassignmentsResponse:
        list_reassignments;
    UnregisterBroker(UnregisterBrokerRequest) -> UnregisterBrokerResponse: unregister_broker;
    RegisterController(ControllerRegistrationRequest) -> ControllerRegistrationResponse:
        register_controller with sessions;
    UnregisterController(UnregisterControllerRequest) -> UnregisterControllerResponse:
        unregister_controller;
    AssignReplicasToDirs(AssignReplicasToDirsRequest) -> AssignReplicasToDirsResponse:
        assign_replicas_to_dirs;
    CreateAcls(CreateAclsRequest) -> CreateAclsResponse: create_acls;
    DeleteAcls(DeleteAclsRequest) -> DeleteAclsResponse: delete_acls;
    AlterUserScramCredentials(AlterUserScramCredentialsRequest) -> AlterUserScramCredentialsResponse:
        alter_scram_credentials;
    AlterClientQuotas(AlterClientQuotasRequest) -> AlterClientQuotasResponse: alter_client_quotas;
    CreateToken(SentBy<CreateDelegationTokenRequest>) -> CreateDelegationTokenResponse:
        create_token, at wall;
    RenewToken(SentBy<RenewDelegationTokenRequest>) -> RenewDelegationTokenResponse:
        renew_token, at wall;
    ExpireToken(SentBy<ExpireDelegationTokenRequest>) -> ExpireDelegationTokenResponse:
        expire_token, at wall;
    AlterBucket(OttlaAlterBucketRequest) -> OttlaAlterBucketResponse: alter_bucket;
    AlterLink(OttlaAlterLinkRequest) -> OttlaAlterLinkResponse: alter_link, at wall;
    NoteLink(OttlaNoteLinkRequest) -> OttlaNoteLinkResponse: note_link;
}

impl Request {
    /// These succeed without a record if nothing changes. In the image of a replaced controller,
    /// that can be wrong.
    fn needs_proof(&self) -> bool {
        matches!(
            self,
            Request::CreateAcls(_)
                | Request::DeleteAcls(_)
                | Request::AlterConfigs(_)
                | Request::IncrementalAlterConfigs(_)
                | Request::AlterClientQuotas(_)
                | Request::AlterBucket(_)
                | Request::AlterLink(_)
        )
    }
}

/// What only the active controller knows. The next one starts without it.
#[derive(Clone, Debug, Default)]
pub struct Soft {
    sessions: Sessions,
    rebalance_at: Option<Mono>,
}

/// What a controller gets from its node, and not from the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets {
    /// The users of a new cluster, from `ottla format`.
    pub first_users: Vec<(String, Credential)>,
    /// `delegation.token.secret.key`.
    pub token_key: Option<Secret>,
}

/// The cluster metadata, and the decisions that change them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Controller {
    /// The seed for topic ids.
    seed: [u8; 32],
    image: Image,
    /// The number of replayed records.
    replayed: u64,
    voters: Vec<BrokerId>,
    features: &'static [features::SupportedFeature],
    secrets: Secrets,
    follows_files: bool,
    failure: Option<ImageError>,
}

impl Controller {
    /// Starts with the image of a log. Use a new seed for each controller. Otherwise topics could get
    /// ids that others had before.
    #[must_use]
    pub fn new(image: Image, seed: [u8; 32]) -> Controller {
        Controller {
            seed,
            image,
            replayed: 0,
            voters: Vec::new(),
            features: features::SUPPORTED,
            secrets: Secrets::default(),
            follows_files: false,
            failure: None,
        }
    }

    /// The voters tell how large a cluster that is still starting will be, and who must support a
    /// feature before its level is raised.
    pub fn set_voters(&mut self, voters: impl IntoIterator<Item = BrokerId>) {
        self.voters.clear();
        self.voters.extend(voters);
    }

    /// Sets the features that this node supports.
    pub fn set_features(&mut self, features: &'static [features::SupportedFeature]) {
        self.features = features;
    }

    pub fn set_secrets(&mut self, secrets: Secrets) {
        self.secrets = secrets;
    }

    /// Whether the controllers report their files, so that an edit can take effect.
    pub fn set_follows_files(&mut self, follows_files: bool) {
        self.follows_files = follows_files;
    }

    /// The image with all decisions, also those that are not committed yet.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The error of a record that could not be replayed. Such a controller does not understand its
    /// log, so it must be stopped.
    #[must_use]
    pub fn failure(&self) -> Option<&ImageError> {
        self.failure.as_ref()
    }

    /// At most the offset of the next record. The controller does not see the quorum's own records.
    fn next_offset(&self) -> i64 {
        let (start, _) = self.image.position();
        start.0.saturating_add_unsigned(self.replayed)
    }

    /// Whether this broker and this controller are one process, and the whole cluster.
    fn is_single_node(&self, id: BrokerId) -> bool {
        id == self.image.node_id() && self.voters.len() <= 1 && !self.image.has_several_brokers()
    }
}

impl StateMachine for Controller {
    type Request = Request;
    type Response = Response;
    type Record = Record;
    type Soft = Soft;

    const BATCH_RECORDS_MAX: usize = decided::RECORDS_MAX;

    fn batch_records_max(records: &[Record]) -> usize {
        match records.first().map(Record::metadata) {
            Some(MetadataRecord::BeginTransactionRecord(_)) => draft::batch_records_max(),
            _ => Self::BATCH_RECORDS_MAX,
        }
    }

    fn handle(
        &self,
        soft: &mut Soft,
        now: Now,
        ticket: Ticket,
        request: Request,
        out: &mut Decision<Record, Response>,
    ) {
        assert!(
            self.failure.is_none(),
            "a failed controller got a request: {self:?}"
        );
        if request.needs_proof() {
            out.proof = Some(Record::new(NoOpRecord::default().into()));
        }
        let with = With {
            core: self,
            soft,
            now,
            out,
        };
        request.decide(with, ticket);
    }

    fn tick(&self, soft: &mut Soft, now: Now, out: &mut Decision<Record, Response>) {
        let mut draft = Draft::new(&self.image);
        self.expire_sessions(&mut draft, &mut soft.sessions, now.mono);
        if soft.rebalance_at.is_some_and(|at| at <= now.mono) {
            soft.rebalance_at = self.rebalance(&mut draft, &soft.sessions.reachability, now.mono);
        }
        draft.write(&mut out.records);
    }

    fn deadline(&self, soft: &Soft) -> Option<Mono> {
        let deadlines = [soft.sessions.deadline(), soft.rebalance_at];
        deadlines.into_iter().flatten().min()
    }

    /// Aborts what the last controller left unfinished, writes the features and users of a new cluster, and
    /// gives each active broker a whole session to find this controller.
    fn activate(&self, soft: &mut Soft, now: Now, out: &mut Decision<Record, Response>) {
        let mut image = self.image.clone();
        if image.has_open_transaction() {
            let abort = AbortTransactionRecord::default().into();
            image.apply(&abort).expect("a transaction is open");
            out.record(Record::new(abort));
        }
        let mut draft = Draft::new(&image);
        if image.features().is_empty() {
            let is_for_all = |it: &&features::SupportedFeature| !features::starts_with_use(it.name);
            for feature in self.features.iter().filter(is_for_all) {
                let record = FeatureLevelRecord {
                    name: Str::from_static(feature.name),
                    feature_level: feature.level_max,
                };
                draft.push(record.into());
            }
            for (user, credential) in &self.secrets.first_users {
                draft.push(credential.to_record(user).into());
            }
        }
        self.store_decoy_secret(&mut draft);
        // A controller of an older version leaves the stored defaults when it sets the key.
        if defaults::has_min_isr(&image) {
            defaults::store_min_isr_defaults(&mut draft);
        }
        self.follow_files(&mut draft, &mut soft.sessions.roll_call);
        self.follow_settings(&mut draft);
        draft.write(&mut out.records);
        for broker in image.brokers().filter(|broker| !broker.fenced) {
            self.renew_session(&mut soft.sessions, broker.id, now.mono);
        }
        soft.rebalance_at = self.next_rebalance(now.mono);
    }

    fn check(&self, records: &[Record]) -> Result<(), String> {
        let mut image = self.image.clone();
        let mut records = records.iter();
        records
            .try_for_each(|record| image.apply(record.metadata()))
            .map_err(|error| error.to_string())
    }

    fn replay(&mut self, record: &Record) {
        self.replayed += 1;
        if self.failure.is_none()
            && let Err(error) = self.image.apply(record.metadata())
        {
            self.failure = Some(error);
        }
    }
}
