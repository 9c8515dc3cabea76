//! Keeps a message as its encoded bytes, for the commands that need one for each line of a file. A
//! parsed invoice takes over ten times as much memory.

use std::marker::PhantomData;

use prost::Message;

pub struct Packed<M> {
    bytes: Box<[u8]>,
    message_type: PhantomData<M>,
}

impl<M: Message + Default> Packed<M> {
    pub fn new(message: &M) -> Packed<M> {
        Packed {
            bytes: message.encode_to_vec().into(),
            message_type: PhantomData,
        }
    }

    pub fn unpack(&self) -> M {
        M::decode(&*self.bytes).expect("`new` has encoded these bytes")
    }
}
