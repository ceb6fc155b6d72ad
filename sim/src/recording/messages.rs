//! Finds the requests and responses in the bytes of connections, and when each arrives.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use protocol::{ApiKey, Reader, Request, decode_request_header, decode_response};
use types::ErrorCode;
use world::Event;
use world::listen::Heard;

use super::{Entry, What};
use crate::watch::frames::Frames;

/// A request or a response. Its time is when its last byte was sent.
#[derive(Debug)]
pub struct Message {
    /// The index of the receiving machine.
    pub to: usize,
    /// When its last byte arrived there, if ever.
    pub arrived_ns: Option<u64>,
    /// The API.
    pub api: ApiKey,
    /// The version of the API.
    pub version: i16,
    /// For a response: the index of the request's entry.
    pub request: Option<usize>,
    /// The bytes, without the size.
    pub frame: Bytes,
}

#[derive(Default)]
pub(super) struct Connections(BTreeMap<u32, Connection>);

/// The arrays have the client first, then the server.
#[derive(Default)]
struct Connection {
    machines: [usize; 2],
    frames: Frames<Asked>,
    /// How many bytes of whole frames each has sent, and how many of its bytes have arrived.
    framed: [usize; 2],
    arrived: [usize; 2],
    /// The end of each message that has not arrived yet, and the index of its entry.
    under_way: [VecDeque<(usize, usize)>; 2],
}

struct Asked {
    correlation_id: i32,
    api: ApiKey,
    version: i16,
    entry: usize,
}

impl Connections {
    pub(super) fn hear(&mut self, heard: Heard<'_>, entries: &mut Vec<Entry>) {
        match (heard.event, heard.node, heard.bytes) {
            (Event::Connect { connection, to, .. }, Some(from), _) => {
                let fresh = Connection {
                    machines: [from.index(), to as usize],
                    ..Connection::default()
                };
                self.0.insert(connection, fresh);
            }
            (
                Event::Sent {
                    connection, end, ..
                },
                _,
                Some(bytes),
            ) => {
                if let Some(connection) = self.0.get_mut(&connection) {
                    connection.sent(heard.now_ns, end.into(), bytes.clone(), entries);
                }
            }
            (
                Event::Delivered {
                    connection,
                    end,
                    bytes,
                },
                ..,
            ) => {
                if let Some(connection) = self.0.get_mut(&connection) {
                    connection.delivered(heard.now_ns, end.into(), bytes as usize, entries);
                }
            }
            _ => {}
        }
    }
}

impl Connection {
    fn sent(&mut self, at_ns: u64, end: usize, bytes: Bytes, entries: &mut Vec<Entry>) {
        self.frames.push(end == 1, bytes);
        while let Some(frame) = self.frames.pop(end == 1) {
            self.framed[end] += 4 + frame.len();
            let found = match end {
                0 => self.request(&frame, entries.len()),
                _ => self.response(&frame),
            };
            // Some clients send garbage on purpose.
            let Some((api, version, request)) = found else {
                continue;
            };
            self.under_way[end].push_back((self.framed[end], entries.len()));
            entries.push(Entry {
                at_ns,
                machine: Some(self.machines[end]),
                what: What::Message(Message {
                    to: self.machines[1 - end],
                    arrived_ns: None,
                    api,
                    version,
                    request,
                    frame,
                }),
            });
        }
    }

    fn request(&mut self, frame: &Bytes, entry: usize) -> Option<(ApiKey, i16, Option<usize>)> {
        let header = decode_request_header(&mut Reader::new(frame.clone())).ok()?;
        self.frames.unanswered.push_back(Asked {
            correlation_id: header.correlation_id,
            api: header.api_key,
            version: header.api_version,
            entry,
        });
        Some((header.api_key, header.api_version, None))
    }

    fn response(&mut self, frame: &Bytes) -> Option<(ApiKey, i16, Option<usize>)> {
        let correlation_id = i32::from_be_bytes(*frame.first_chunk()?);
        let unanswered = &mut self.frames.unanswered;
        // Requests with `acks=0` get no response.
        let place = (unanswered.iter()).position(|it| it.correlation_id == correlation_id)?;
        let asked = unanswered.drain(..=place).next_back()?;
        Some((asked.api, asked.version, Some(asked.entry)))
    }

    fn delivered(&mut self, at_ns: u64, end: usize, bytes: usize, entries: &mut [Entry]) {
        self.arrived[end] += bytes;
        let arrived = self.arrived[end];
        while let Some((_, entry)) = self.under_way[end].pop_front_if(|it| it.0 <= arrived) {
            if let What::Message(message) = &mut entries[entry].what {
                message.arrived_ns = Some(at_ns);
            }
        }
    }
}

impl Message {
    /// All fields as `Debug` prints them, if the bytes can be decoded.
    #[must_use]
    pub fn fields(&self) -> Option<String> {
        let (_, print) = PRINTERS.iter().find(|(api, _)| *api == self.api)?;
        print(self)
    }

    /// The different errors in the [`fields`](Self::fields) of a message.
    #[must_use]
    pub fn errors_in(fields: &str) -> Vec<ErrorCode> {
        let codes = fields.split("error_code: ").skip(1).filter_map(|rest| {
            let code = rest.split([',', ' ']).next()?.parse().ok()?;
            (code != 0).then_some(ErrorCode(code))
        });
        let mut codes: Vec<_> = codes.collect();
        codes.sort_by_key(|code| code.0);
        codes.dedup();
        codes
    }
}

fn print<R: Request>(message: &Message) -> Option<String> {
    let (frame, version) = (message.frame.clone(), message.version);
    if message.request.is_some() {
        return Some(format!(
            "{:?}",
            decode_response::<R>(frame, version).ok()?.1
        ));
    }
    let mut reader = Reader::new(frame);
    decode_request_header(&mut reader).ok()?;
    Some(format!("{:?}", R::decode(&mut reader, version).ok()?))
}

macro_rules! printers {
    ($($request:ident)+) => {
        const PRINTERS: &[(ApiKey, fn(&Message) -> Option<String>)] =
            &[$((protocol::$request::KEY, print::<protocol::$request>)),+];
    };
}

printers! {
    AddOffsetsToTxnRequest AddPartitionsToTxnRequest AddRaftVoterRequest AllocateProducerIdsRequest
    AlterClientQuotasRequest AlterConfigsRequest AlterPartitionReassignmentsRequest
    AlterPartitionRequest AlterReplicaLogDirsRequest AlterShareGroupOffsetsRequest
    AlterUserScramCredentialsRequest ApiVersionsRequest AssignReplicasToDirsRequest
    BeginQuorumEpochRequest BrokerHeartbeatRequest BrokerRegistrationRequest
    ConsumerGroupDescribeRequest ConsumerGroupHeartbeatRequest ControllerRegistrationRequest
    CreateAclsRequest CreateDelegationTokenRequest CreatePartitionsRequest CreateTopicsRequest
    DeleteAclsRequest DeleteGroupsRequest DeleteRecordsRequest DeleteShareGroupOffsetsRequest
    DeleteShareGroupStateRequest DeleteTopicsRequest DescribeAclsRequest
    DescribeClientQuotasRequest DescribeClusterRequest DescribeConfigsRequest
    DescribeDelegationTokenRequest DescribeGroupsRequest DescribeLogDirsRequest
    DescribeProducersRequest DescribeQuorumRequest DescribeShareGroupOffsetsRequest
    DescribeTopicPartitionsRequest DescribeTransactionsRequest DescribeUserScramCredentialsRequest
    ElectLeadersRequest EndQuorumEpochRequest EndTxnRequest EnvelopeRequest
    ExpireDelegationTokenRequest FetchRequest FetchSnapshotRequest FindCoordinatorRequest
    GetTelemetrySubscriptionsRequest HeartbeatRequest IncrementalAlterConfigsRequest
    InitProducerIdRequest InitializeShareGroupStateRequest JoinGroupRequest LeaveGroupRequest
    ListConfigResourcesRequest ListGroupsRequest ListOffsetsRequest
    ListPartitionReassignmentsRequest ListTransactionsRequest MetadataRequest OffsetCommitRequest
    OffsetDeleteRequest OffsetFetchRequest OffsetForLeaderEpochRequest ProduceRequest
    PushTelemetryRequest ReadShareGroupStateRequest ReadShareGroupStateSummaryRequest
    RemoveRaftVoterRequest RenewDelegationTokenRequest SaslAuthenticateRequest SaslHandshakeRequest
    ShareAcknowledgeRequest ShareFetchRequest ShareGroupDescribeRequest ShareGroupHeartbeatRequest
    StreamsGroupDescribeRequest StreamsGroupHeartbeatRequest
    StreamsGroupTopologyDescriptionUpdateRequest SyncGroupRequest TxnOffsetCommitRequest
    UnregisterBrokerRequest UnregisterControllerRequest UpdateFeaturesRequest
    UpdateRaftVoterRequest VoteRequest WriteShareGroupStateRequest WriteTxnMarkersRequest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_api_can_be_printed() {
        for api in (0..1_000).map(ApiKey).filter(|it| it.info().is_some()) {
            assert!(PRINTERS.iter().any(|(known, _)| *known == api), "{api}");
        }
    }

    #[test]
    fn errors_are_found_at_any_depth() {
        let fields = "R { error_code: 0, p: [P { error_code: 6 }, P { error_code: 6, x: 1 }], \
                      batch_error_code: -1 }";
        assert_eq!(Message::errors_in(fields), [ErrorCode(-1), ErrorCode(6)]);
    }
}
