//! Fuzzes the decoders of the message diagram: no input makes them panic, or exceed libFuzzer's time and memory limits.
//!
//! An input is the messages of one connection, separated by `SEPARATOR`. The first byte of each holds its flags.
#![no_main]

#[path = "../../report/src/report/diagram/decode/mod.rs"]
mod decode;

use libfuzzer_sys::fuzz_target;
use messages::{Kind, Message};

const SEPARATOR: u8 = 0xfa;
const RESPONSE: u8 = 1;
const AFTER_GAP: u8 = 2;
const UNWANTED: u8 = 4;
const DATAGRAM: u8 = 8;

/// What the decoders use of `report::diagram::messages`.
mod messages {
    #[derive(PartialEq)]
    pub enum Kind {
        Tcp,
        Udp,
    }

    pub struct Message {
        pub kind: Kind,
        pub link: (u8, u8),
        pub ports: [u16; 2],
        pub continues: bool,
        pub data: Vec<u8>,
    }
}

// What the decoders use of `ordeal_model`. The target has no .proto files.
extern crate self as ordeal_model;

#[derive(Debug)]
pub struct CallSide {
    pub path: Option<String>,
    pub is_response: Option<bool>,
}

pub enum ProtoDecoder {}

impl ProtoDecoder {
    pub fn decode(&mut self, _: &CallSide, _: &[u8]) -> Option<String> {
        None
    }
}

fuzz_target!(|bytes: &[u8]| {
    let (mut messages, mut is_wanted) = (Vec::new(), Vec::new());
    for (flags, data) in bytes.split(|it| *it == SEPARATOR).filter_map(<[u8]>::split_first) {
        messages.push(Message {
            kind: if flags & DATAGRAM == 0 { Kind::Tcp } else { Kind::Udp },
            link: if flags & RESPONSE == 0 { (0, 1) } else { (1, 0) },
            ports: [80, 80],
            continues: flags & AFTER_GAP == 0,
            data: data.to_vec(),
        });
        is_wanted.push(flags & UNWANTED == 0);
    }
    let mut budget = decode::Budget::default();
    for (contents, message) in decode::unframe(&messages, &is_wanted, &mut budget).iter().zip(&messages) {
        contents.summary(message, None, &mut budget);
    }
});
