//! Says what the records in a message are. `Debug` prints only their size.

use protocol::{
    ApiKey, FetchRequest, Message as _, ProduceRequest, Reader, Records, decode_request_header,
    decode_response,
};
use records::{BatchHeader, Batches};

use super::Message;

impl Message {
    /// The [`fields`](Self::fields), with the producer of produced records and the offsets of
    /// fetched records.
    #[must_use]
    pub fn fields_with_batches(&self) -> Option<String> {
        let mut fields = self.fields()?;
        let mut from = 0;
        for records in self.records().unwrap_or_default() {
            let printed = format!("{records:?}");
            let start = from + fields[from..].find(&printed)?;
            let text = self.summary(records).unwrap_or_else(|| printed.clone());
            fields.replace_range(start..start + printed.len(), &text);
            from = start + text.len();
        }
        Some(fields)
    }

    /// In the order of the fields.
    fn records(&self) -> Option<Vec<Records>> {
        let (frame, version) = (self.frame.clone(), self.version);
        match (self.api, self.request) {
            (ApiKey::PRODUCE, None) => {
                let mut reader = Reader::new(frame);
                decode_request_header(&mut reader).ok()?;
                let topics = ProduceRequest::decode(&mut reader, version)
                    .ok()?
                    .topic_data;
                let partitions = topics.into_iter().flat_map(|it| it.partition_data);
                Some(partitions.filter_map(|it| it.records).collect())
            }
            (ApiKey::FETCH, Some(_)) => {
                let (_, response) = decode_response::<FetchRequest>(frame, version).ok()?;
                let partitions = response.responses.into_iter().flat_map(|it| it.partitions);
                Some(partitions.filter_map(|it| it.records).collect())
            }
            _ => None,
        }
    }

    fn summary(&self, records: Records) -> Option<String> {
        let bytes = records.len();
        let batches = Batches::new(records.into_bytes()).map_while(Result::ok);
        let headers: Vec<BatchHeader> = batches.map(|it| *it.header()).collect();
        let (first, last) = (headers.first()?, headers.last()?);
        let details = match self.request {
            Some(_) => format!(
                "first_offset: {}, last_offset: {}",
                first.base_offset.0,
                last.last_offset().0
            ),
            None => format!(
                "count: {}, producer_id: {}, producer_epoch: {}, base_sequence: {}",
                first.records_count,
                first.producer_id.0,
                first.producer_epoch.0,
                first.base_sequence.0
            ),
        };
        Some(format!("Records {{ bytes: {bytes}, {details} }}"))
    }
}
