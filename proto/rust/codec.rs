//! The codec of all generated clients and services: prost's, with smaller buffers.

use std::marker::PhantomData;

use prost::Message;
use tonic::codec::{BufferSettings, Codec};
use tonic_prost::{ProstDecoder, ProstEncoder};

/// The first size of each of a call's two buffers. The messages of a lease fit, and a buffer grows
/// for a larger one. tonic's default of 8 KiB takes the allocator's slow path in every call.
const BUFFER_BYTES: usize = 512;
/// A stream sends its waiting messages together, up to this size. That is tonic's default.
const SENT_TOGETHER_BYTES: usize = 32 * 1024;

/// Encodes messages of type `E`, and decodes those of type `D`.
pub(crate) struct SmallBufferCodec<E, D>(PhantomData<(E, D)>);

impl<E, D> Default for SmallBufferCodec<E, D> {
    fn default() -> Self {
        SmallBufferCodec(PhantomData)
    }
}

impl<E, D> Codec for SmallBufferCodec<E, D>
where
    E: Message + 'static,
    D: Message + Default + 'static,
{
    type Encode = E;
    type Decode = D;
    type Encoder = ProstEncoder<E>;
    type Decoder = ProstDecoder<D>;

    fn encoder(&mut self) -> ProstEncoder<E> {
        ProstEncoder::new(BufferSettings::new(BUFFER_BYTES, SENT_TOGETHER_BYTES))
    }

    fn decoder(&mut self) -> ProstDecoder<D> {
        ProstDecoder::new(BufferSettings::new(BUFFER_BYTES, SENT_TOGETHER_BYTES))
    }
}
