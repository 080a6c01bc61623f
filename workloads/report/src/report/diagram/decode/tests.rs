use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nemesis::backend::lab::Fate;
use rand::{RngExt, SeedableRng};

use super::*;

/// `{1: "k1", 2: "110"}` in protobuf.
const PUT: &[u8] = b"\x0a\x02k1\x12\x03110";
const PUT_TEXT: &str = r#"{1: "k1", 2: "110"}"#;

fn request(data: &[u8]) -> Message {
    Message {
        kind: Kind::Tcp,
        link: (0, 1),
        ports: [4000, 80],
        sent_us: 0,
        arrived_us: None,
        fate: Fate::Delivered,
        continues: true,
        data: data.to_vec(),
    }
}

fn response(data: &[u8]) -> Message {
    Message {
        link: (1, 0),
        ports: [80, 4000],
        ..request(data)
    }
}

/// The summary of each message, or `raw` if it was not decoded.
fn summaries(messages: &[Message]) -> Vec<String> {
    summaries_within(Budget::default(), messages, &vec![true; messages.len()])
}

fn summaries_within(mut budget: Budget, messages: &[Message], is_wanted: &[bool]) -> Vec<String> {
    let contents = unframe(messages, is_wanted, &mut budget);
    let summaries =
        (contents.iter().zip(messages)).map(|(it, message)| it.summary(message, None, &mut budget));
    summaries.map(|it| it.unwrap_or("raw".to_owned())).collect()
}

fn summary(data: &[u8]) -> String {
    summaries(&[request(data)]).remove(0)
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let size = (payload.len() as u32).to_be_bytes();
    [&size[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn grpc(message: &[u8]) -> Vec<u8> {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).expect("written");
    encoder.finish().expect("finished")
}

#[test]
fn http_path_and_body_come_before_the_headers() {
    let head = b"POST /append HTTP/1.1\r\nHost: n2\r\nContent-Length: 11\r\n\r\n";
    let whole = [request(&[head, &b"{\"term\": 7}"[..]].concat())];
    assert_eq!(summaries(&whole), [r#"POST /append {"term": 7}"#]);
    assert_eq!(
        unframe(&whole, &[true], &mut Budget::default())[0].headers,
        "Host: n2\nContent-Length: 11\n"
    );
    let split = [request(head), request(b"{\"te"), request(b"rm\": 7}")];
    assert_eq!(
        summaries(&split),
        ["POST /append", "(continued in a later message)", r#"{"term": 7}"#]
    );
}

#[test]
fn chunks_are_joined_even_if_their_head_was_not_captured() {
    let chunked = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n";
    assert_eq!(summary(chunked), "HTTP 200 abc");
    let record = [b"11\r\n\0\0\0\0\0\0\0\x09", PUT, b"\r\n"].concat();
    let messages = [&record[..], &record[..9], &record[9..]].map(request);
    assert_eq!(
        summaries(&messages),
        [PUT_TEXT, "(continued in a later message)", PUT_TEXT]
    );
    assert_eq!(summary(b"12\r\nno chunk"), "raw");
}

#[test]
fn gap_in_the_capture_drops_an_incomplete_body() {
    let head = request(b"PUT /k HTTP/1.1\r\nContent-Length: 12\r\n\r\nabc");
    let after_gap = Message {
        continues: false,
        ..request(PUT)
    };
    assert_eq!(summaries(&[head, after_gap])[1], PUT_TEXT);
}

#[test]
fn grpc_messages_are_named_by_their_request() {
    // These HPACK bytes encode POST and a path that is added to the dynamic table. The second request refers to that
    // table entry.
    let headers = frame(1, 4, 1, b"\x83\x44\x09/r.R/Send");
    let (data, again) = (frame(0, 0, 1, &grpc(PUT)), frame(1, 4, 3, b"\x83\xbe"));
    let padded = frame(0, 8, 1, &[&[2], &grpc(b"\x08\x07")[..], &[0, 0]].concat());
    let messages = [
        request(&[&headers[..], &data].concat()),
        response(&[frame(1, 4, 1, b"\x88"), padded].concat()),
        request(&[&again[..], &data[..12]].concat()),
        request(&data[12..]),
        request(&frame(0, 0, 3, &grpc(PUT)[..7])),
        request(&frame(0, 1, 3, &grpc(PUT)[7..])),
    ];
    let expected = [
        &format!("POST /r.R/Send {PUT_TEXT}"),
        "HTTP 200 /r.R/Send {1: 7}",
        "POST /r.R/Send (continued in a later message)",
        &format!("/r.R/Send {PUT_TEXT}"),
        "(continued in a later frame)",
        &format!("/r.R/Send {PUT_TEXT}"),
    ];
    assert_eq!(summaries(&messages), expected);
}

#[test]
fn flow_control_is_shown_only_by_itself() {
    let window = frame(8, 0, 0, &[0, 0, 0, 9]);
    assert_eq!(summary(&window), "WINDOW_UPDATE");
    assert_eq!(summary(&[window, frame(0, 0, 1, &grpc(PUT))].concat()), PUT_TEXT);
}

#[test]
fn header_from_before_the_capture_is_unknown_and_does_not_shift_later_ones() {
    let blocks: [&[u8]; 4] = [b"\x83\xbe", b"\x83\x44\x02/b", b"\x83\xbf", b"\x83\xbe"];
    let messages = blocks.map(|block| request(&frame(1, 4, 5, block)));
    let unknown = "POST (path unknown)";
    assert_eq!(summaries(&messages), [unknown, "POST /b", unknown, "POST /b"]);
}

#[test]
fn base64_inside_json_is_decoded_and_other_strings_are_not() {
    let entries = STANDARD.encode(r#"[[7, 2, ["k1", "MTEw"]]]"#);
    let json = format!(
        r#"{{"e": "{entries}", "c": ["{}", "azE\u003d"]}}"#,
        STANDARD.encode(PUT)
    );
    let expected = format!(
        r#"{{"e": base64([[7, 2, ["k1", base64("110")]]]), "c": [base64({PUT_TEXT}), base64("k1")]}}"#
    );
    assert_eq!(summary(json.as_bytes()), expected);
    let plain =
        r#"{"MTEw": ["Vote", "append_entries", "AppendEntriesRequest", "1604", "k123", "", "a\"b", "="]}"#;
    assert_eq!(summary(plain.as_bytes()), "raw");
}

#[test]
fn messagepack_is_decoded_with_its_type_byte_and_nested_payloads() {
    let message = [b"\x00\x82\xa4Term\x07\xa4Data\x91\xc4\x09", PUT].concat();
    assert_eq!(
        summary(&message),
        format!(r#"0 {{"Term": 7, "Data": [{PUT_TEXT}]}}"#)
    );
}

#[test]
fn protobuf_is_decoded_in_depth_and_between_other_bytes() {
    let message = [b"\x08\xac\x02\x15\x01\0\0\0\x1a\x09", PUT, b"\x22\x02\xff\xfe"].concat();
    assert_eq!(
        summary(&message),
        format!("{{1: 300, 2: 1, 3: {PUT_TEXT}, 4: 0xfffe}}")
    );
    let records = [b"\x01\x09\0\0\0", PUT, b"\xff"].concat();
    assert_eq!(summary(&records), format!("0x01 {PUT_TEXT} 0xff"));
}

#[test]
fn count_or_checksum_is_not_taken_for_a_record() {
    // As in etcd: a type, a count and a length. The length is also the character `{`.
    let entry = [&b"\x0a\x79"[..], &[b'a'; 0x79]].concat();
    let batch = [&[1][..], &1_u64.to_be_bytes(), &0x7b_u64.to_be_bytes(), &entry].concat();
    assert!(summary(&batch).starts_with(r#"0x010000000000000001 {1: "aaa"#));
    // As in kvnode: a length, and then a checksum that the length does not count.
    assert_eq!(summary(b"\x04\0\0\0\xa0\x36\xd0\x4f\x8c\x01\x08\0"), "raw");
}

#[test]
fn gzip_is_undone_unless_the_result_is_huge() {
    let reply = |body: &[u8]| summary(&[b"HTTP/1.1 200 OK\r\n\r\n", &gzip(body)[..]].concat());
    assert_eq!(reply(PUT), format!("HTTP 200 {PUT_TEXT}"));
    assert!(reply(&[b'a'; LARGEST + 1]).len() < LARGEST / 4);
}

/// A message that adds a `grpc-message` of 4,000 bytes to HPACK's table.
fn long_table_entry() -> Message {
    let block = [&b"\x40\x0cgrpc-message\x7f\xa1\x1e"[..], &[b'x'; 4000]].concat();
    request(&frame(1, 4, 1, &block))
}

/// A message that names the newest entry of HPACK's table `times` times.
fn repeated_entry(times: usize) -> Message {
    request(&frame(1, 4, 3, &vec![0xbe; times]))
}

#[test]
fn message_that_expands_too_much_is_left_raw_and_its_stream_goes_on() {
    let texts = summaries(&[long_table_entry(), repeated_entry(1000), repeated_entry(1)]);
    assert!(texts[1] == "raw");
    assert!(texts[2].starts_with("grpc-message=xxx"));
}

#[test]
fn all_wanted_messages_share_one_budget() {
    let messages = [long_table_entry(), repeated_entry(1), repeated_entry(1)];
    let is_decoded = |is_wanted: [bool; 3]| {
        let texts = summaries_within(Budget(10_000), &messages, &is_wanted);
        Vec::from_iter(texts.iter().map(|it| it.starts_with("grpc-message=")))
    };
    assert_eq!(is_decoded([true, true, true]), [true, true, false]);
    assert_eq!(is_decoded([false, true, true]), [false, true, true]);
}

#[test]
fn gzip_is_undone_only_within_the_budget() {
    let messages = [1, 3].map(|stream| request(&frame(0, 1, stream, &gzip(&[b'a'; 6000]))));
    let texts = summaries_within(Budget(10_000), &messages, &[true; 2]);
    assert_eq!(texts[0].len(), 6000);
    assert!(texts[1].starts_with("0x1f8b"));
}

#[test]
fn malformed_and_huge_messages_are_left_raw() {
    let huge = PUT.repeat(LARGEST / PUT.len() + 1);
    let deep = [0x92; 100_000];
    for bytes in [
        &PUT[..8],
        b"\xdd\xff\xff\xff\xff",
        b"\x0a\xff\xff\xff\xff\xff\xff\xff\xff\x7f",
        &huge,
        &deep,
    ] {
        assert_eq!(summary(bytes), "raw");
    }
}

#[test]
fn damaged_messages_never_yield_control_characters() {
    let samples = [
        [
            frame(1, 0x2c, 1, b"\x01\0\0\0\0\0\x83\x44\x82\x63\x5f\0"),
            frame(0, 0, 1, &grpc(PUT)),
        ]
        .concat(),
        b"POST / HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc2\r\nab\r\n".to_vec(),
        [b"\x82\xa4Term\x07\xa4Data\x91\xc4\x09", PUT].concat(),
        br#"{"e": "W1s3LCAyXV0="}"#.to_vec(),
    ];
    let mut random = rand::rngs::ChaCha8Rng::seed_from_u64(1);
    for sample in samples.iter().cycle().take(4000) {
        let mut bytes = sample.clone();
        bytes[random.random_range(0..sample.len())] = random.random();
        let (first, second) = bytes.split_at(random.random_range(0..sample.len()));
        for text in summaries(&[&sample[..], first, second].map(request)) {
            assert!(
                !text.contains(|it: char| it.is_control() && !it.is_whitespace()),
                "{bytes:?}: {text:?}"
            );
        }
    }
}
