//! Frames: a length of four bytes, most significant first, and then one message in the encoding of `postcard`.

use std::io::{self, ErrorKind, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::message::{FeedRequest, Response};

/// The longest encoded request.
pub const REQUEST_BYTES_MAX: usize = 128 * 1024;
/// The longest encoded response.
pub const RESPONSE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Reads one request.
///
/// # Errors
/// When the stream fails or ends, and with [`ErrorKind::InvalidData`] for anything but a valid request.
pub fn read_request(stream: &mut impl Read) -> io::Result<FeedRequest> {
    Some(read(stream, REQUEST_BYTES_MAX)?).filter(FeedRequest::is_valid).ok_or_else(malformed)
}

/// Reads one response.
///
/// # Errors
/// When the stream fails or ends, and with [`ErrorKind::InvalidData`] for anything but a response.
pub fn read_response(stream: &mut impl Read) -> io::Result<Response> {
    read(stream, RESPONSE_BYTES_MAX)
}

/// Sends one request.
///
/// # Errors
/// When the stream fails, or the request is too long.
pub fn write_request(stream: &mut impl Write, request: &FeedRequest) -> io::Result<()> {
    write(stream, request, REQUEST_BYTES_MAX)
}

/// Sends one response.
///
/// # Errors
/// When the stream fails, or the response is too long.
pub fn write_response(stream: &mut impl Write, response: &Response) -> io::Result<()> {
    write(stream, response, RESPONSE_BYTES_MAX)
}

fn read<T: DeserializeOwned>(stream: &mut impl Read, bytes_max: usize) -> io::Result<T> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let length = usize::try_from(u32::from_be_bytes(length)).ok();
    let mut bytes = vec![0; length.filter(|length| *length <= bytes_max).ok_or_else(too_long)?];
    stream.read_exact(&mut bytes)?;
    match postcard::take_from_bytes(&bytes) {
        Ok((message, [])) => Ok(message),
        _ => Err(malformed()),
    }
}

fn write(stream: &mut impl Write, message: &impl Serialize, bytes_max: usize) -> io::Result<()> {
    let mut frame = vec![0; 4];
    postcard::to_extend(message, &mut frame).map_err(|_| malformed())?;
    let (head, body) = frame.split_first_chunk_mut::<4>().ok_or_else(malformed)?;
    let length = u32::try_from(body.len()).ok().filter(|_| body.len() <= bytes_max);
    *head = length.ok_or_else(too_long)?.to_be_bytes();
    stream.write_all(&frame)?;
    stream.flush()
}

fn too_long() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "a message of the mirror protocol is too long")
}

fn malformed() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "a message of the mirror protocol is malformed")
}
