//! Encodes values at the end of a buffer that the caller keeps, so that a row needs no allocation of its own.

use std::convert::Infallible;

use postcard::SerializerError;
use postcard::ser_flavors::Flavor;
use serde::Serialize;

/// Lets postcard write to a borrowed buffer.
struct Appending<'b>(&'b mut Vec<u8>);

impl Flavor for Appending<'_> {
    type Output = ();
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        // Most numbers take one byte, and a call of memcpy costs several times as much as storing it.
        match bytes {
            [byte] => self.0.push(*byte),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> Result<(), Infallible> {
        Ok(())
    }
}

/// Appends the postcard encoding of a value. After an error, a part of it may have been appended.
pub(crate) fn append<T: Serialize>(
    value: &T,
    buffer: &mut Vec<u8>,
) -> Result<(), SerializerError<Infallible, Infallible>> {
    postcard::serialize_with_flavor(value, Appending(buffer))
}
