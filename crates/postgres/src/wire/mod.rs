//! A connection to PostgreSQL: frames, queries and statements with parameters.
//!
//! `postgres-protocol` writes the requests. Responses are read here, because its parser knows no
//! replication, and because rows are read without an allocation.

mod failure;
mod login;
mod reader;

use std::pin::Pin;
use std::str::FromStr;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use channel::Stream;
use postgres_protocol::IsNull;
use postgres_protocol::message::backend::{self, Header};
use postgres_protocol::message::frontend::{self, BindError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub(crate) use failure::Failure;
pub(crate) use login::Purpose;
pub(crate) use postgres_protocol::escape::{
    escape_identifier as identifier, escape_literal as literal,
};
pub(crate) use reader::Reader;
pub use reader::{Cell, Malformed, Tuple};

type Result<T> = std::result::Result<T, Failure>;

/// The size of one read. Values are slices of these blocks.
const BLOCK_BYTES: usize = 128 << 10;
const WARNINGS_MAX: usize = 8;

/// A connection. Only a failure with a code from [`Connection::query`] or [`Connection::execute`] leaves it usable.
pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    input: BytesMut,
    output: BytesMut,
    sleep: Sleep,
    /// See [`Connection::limit`].
    limit: Option<Duration>,
    /// See [`Connection::take_warnings`].
    warnings: Vec<Failure>,
}

type Sleep = Box<dyn Fn(Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> + Send>;

/// A message of the server.
pub(crate) struct Frame {
    pub tag: u8,
    pub body: Bytes,
}

/// A row of a small result.
pub(crate) struct Row(Vec<Option<String>>);

/// The rows of a result, as they have arrived.
#[derive(Default)]
pub(crate) struct RawRows {
    pub columns: Vec<Origin>,
    /// Each is for [`Tuple::of_data_row`].
    pub rows: Vec<Bytes>,
    pub bytes: usize,
    /// Whether further rows were discarded.
    pub is_cut: bool,
}

/// Where a column of a result comes from. The numbers of an expression's table and column are 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub table: u32,
    pub column: i16,
    /// The type and its modifier. For a domain, they are those of its base type.
    pub kind: (u32, i32),
}

impl Connection {
    /// Runs statements, and returns the rows of all.
    pub async fn query(&mut self, sql: &str) -> Result<Vec<Row>> {
        let timer = self.limit.map(|it| (it, (self.sleep)(it)));
        let rows = async {
            self.start_query(sql).await?;
            self.rows().await
        };
        within(timer, rows).await
    }

    /// Runs statements, of which only one has a result. The rows behind the one that reaches `bytes_max` are discarded.
    pub async fn query_raw(&mut self, sql: &str, bytes_max: usize) -> Result<RawRows> {
        let timer = self.limit.map(|it| (it, (self.sleep)(it)));
        let mut result = RawRows::default();
        let keep = |frame: Frame| {
            match frame.tag {
                backend::ROW_DESCRIPTION_TAG => result.columns = Origin::parse_all(&frame.body)?,
                backend::DATA_ROW_TAG if result.bytes >= bytes_max => result.is_cut = true,
                backend::DATA_ROW_TAG => {
                    result.bytes += frame.body.len();
                    result.rows.push(frame.body);
                }
                _ => {}
            }
            Ok(())
        };
        let read = async {
            self.start_query(sql).await?;
            self.responses(keep).await
        };
        within(timer, read).await?;
        Ok(result)
    }

    /// Limits the time of each later query, and of [`Connection::receive_soon`].
    pub fn limit(&mut self, limit: Option<Duration>) {
        self.limit = limit;
    }

    /// The first warnings that the server has sent since the last call.
    pub fn take_warnings(&mut self) -> Vec<Failure> {
        std::mem::take(&mut self.warnings)
    }

    /// Runs a query that has exactly one row.
    pub async fn query_one(&mut self, sql: &str) -> Result<Row> {
        Ok(self.query(sql).await?.pop().ok_or(Malformed)?)
    }

    /// Sends statements. The caller reads the responses.
    pub async fn start_query(&mut self, sql: &str) -> Result<()> {
        frontend::query(sql, &mut self.output).map_err(Failure::fatal)?;
        self.send().await
    }

    /// Runs a statement whose parameters have the binary format, and returns its rows. It is sent alone:
    /// a server that writes notices stops reading until they are read.
    pub async fn execute(&mut self, sql: &str, parameters: &[Vec<u8>]) -> Result<Vec<Row>> {
        let output = &mut self.output;
        frontend::parse("", sql, [], output).map_err(Failure::fatal)?;
        let write = |value: &Vec<u8>, output: &mut BytesMut| {
            output.extend_from_slice(value);
            Ok(IsNull::No)
        };
        frontend::bind("", "", [1], parameters, write, [], output).map_err(
            |error| match error {
                BindError::Conversion(error) => Failure::fatal(error),
                BindError::Serialization(error) => Failure::fatal(error),
            },
        )?;
        frontend::execute("", 0, output).map_err(Failure::fatal)?;
        frontend::sync(output);
        self.send().await?;
        self.rows().await
    }

    /// Sends messages within a stream of replication, with one write.
    pub async fn send_copy_data(&mut self, messages: &[Vec<u8>]) -> Result<()> {
        for message in messages {
            frontend::CopyData::new(&message[..])?.write(&mut self.output);
        }
        self.send().await
    }

    /// Ends the session, so that the server logs no error.
    pub async fn close(mut self) {
        frontend::terminate(&mut self.output);
        // The connection closes in either case.
        let _ = self.send().await;
    }

    /// Ends the session, and waits until the server has released its slot and its locks.
    pub async fn close_and_wait(&mut self) -> Result<()> {
        let timer = self.limit.map(|it| (it, (self.sleep)(it)));
        frontend::terminate(&mut self.output);
        let drain = async {
            self.send().await?;
            while self.fill().await.is_ok() {
                self.input.clear();
            }
            Ok(())
        };
        within(timer, drain).await
    }

    /// The next message that has arrived. An error of the server is a [`Failure`], and notices are left out.
    pub fn buffered(&mut self) -> Result<Option<Frame>> {
        while let Some(header) = Header::parse(&self.input)? {
            let length = header.len() as usize - 4;
            if self.input.len() < 5 + length {
                break;
            }
            self.input.advance(5);
            let (tag, body) = (header.tag(), self.input.split_to(length).freeze());
            match tag {
                backend::ERROR_RESPONSE_TAG => return Err(Failure::parse(&body)?),
                backend::NOTICE_RESPONSE_TAG if self.warnings.len() < WARNINGS_MAX => {
                    self.warnings.push(Failure::parse(&body)?)
                }
                backend::NOTICE_RESPONSE_TAG | backend::PARAMETER_STATUS_TAG => {}
                _ => return Ok(Some(Frame { tag, body })),
            }
        }
        Ok(None)
    }

    /// Waits for more bytes. It is safe to cancel.
    pub async fn fill(&mut self) -> Result<()> {
        if self.input.capacity() - self.input.len() < BLOCK_BYTES / 16 {
            self.input.reserve(BLOCK_BYTES.max(self.input.len()));
        }
        match self.stream.read_buf(&mut self.input).await? {
            0 => Err(Failure::retriable("PostgreSQL has closed the connection")),
            _ => Ok(()),
        }
    }

    /// Reads the bytes that have arrived. Returns false if there are none.
    pub async fn fill_at_once(&mut self) -> Result<bool> {
        match env::race(self.fill(), std::future::ready(())).await {
            env::Either::First(result) => result.map(|()| true),
            env::Either::Second(()) => Ok(false),
        }
    }

    /// Waits for the next message. See [`Connection::buffered`].
    pub async fn receive(&mut self) -> Result<Frame> {
        loop {
            match self.buffered()? {
                Some(frame) => return Ok(frame),
                None => self.fill().await?,
            }
        }
    }

    /// Waits for the next message, up to the limit.
    pub async fn receive_soon(&mut self) -> Result<Frame> {
        let timer = self.limit.map(|it| (it, (self.sleep)(it)));
        within(timer, self.receive()).await
    }

    async fn send(&mut self) -> Result<()> {
        self.stream.write_all_buf(&mut self.output).await?;
        Ok(self.stream.flush().await?)
    }

    async fn rows(&mut self) -> Result<Vec<Row>> {
        let mut rows = Vec::new();
        let keep = |frame: Frame| {
            if frame.tag == backend::DATA_ROW_TAG {
                rows.push(Row::parse(&frame.body)?);
            }
            Ok(())
        };
        self.responses(keep).await?;
        Ok(rows)
    }

    /// Reads until the server is ready for the next query.
    async fn responses(&mut self, mut keep: impl FnMut(Frame) -> Result<()>) -> Result<()> {
        let mut first_failure = None;
        loop {
            match self.receive().await {
                Ok(frame) if frame.tag == backend::READY_FOR_QUERY_TAG => {
                    return first_failure.map_or(Ok(()), Err);
                }
                Ok(frame) => keep(frame)?,
                Err(failure) if failure.code().is_empty() => {
                    return Err(first_failure.unwrap_or(failure));
                }
                Err(failure) => first_failure = first_failure.or(Some(failure)),
            }
        }
    }
}

async fn within<T>(
    timer: Option<(Duration, impl Future<Output = ()>)>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let Some((limit, timer)) = timer else {
        return work.await;
    };
    match env::race(work, timer).await {
        env::Either::First(result) => result,
        env::Either::Second(()) => Err(Failure::timeout(limit)),
    }
}

impl Origin {
    fn parse_all(body: &[u8]) -> Result<Vec<Origin>> {
        let mut reader = Reader(body);
        let parse = |reader: &mut Reader<'_>| {
            let (_name, table, column) = (reader.terminated()?, reader.u32()?, reader.u16()?);
            let (type_oid, _size, modifier) = (reader.u32()?, reader.u16()?, reader.u32()?);
            let _format = reader.u16()?;
            Ok(Origin {
                table,
                column: column.cast_signed(),
                kind: (type_oid, modifier.cast_signed()),
            })
        };
        (0..reader.u16()?).map(|_| parse(&mut reader)).collect()
    }
}

impl Row {
    fn parse(body: &[u8]) -> Result<Row> {
        let text = |cell| match cell {
            Cell::Text(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
            Cell::Null | Cell::Unchanged => None,
        };
        Ok(Row(Tuple::of_data_row(body)?.map(text).collect()))
    }

    pub fn optional(&self, column: usize) -> Option<&str> {
        self.0.get(column)?.as_deref()
    }

    pub fn get<T: FromStr>(&self, column: usize) -> Result<T> {
        let value = self.optional(column).and_then(|it| it.parse().ok());
        Ok(value.ok_or(Malformed)?)
    }

    pub fn is_true(&self, column: usize) -> bool {
        self.optional(column) == Some("t")
    }
}

/// Quotes names, and puts commas between them.
pub(crate) fn identifiers<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    Vec::from_iter(names.into_iter().map(identifier)).join(", ")
}
