use ::browser::{Browser, samples as kept};
use ordeal_model::traffic::Packet;

use super::super::samples;
use super::*;

const PUSH: u8 = 0x18;
const MORE: u8 = 0x10;

/// A TCP segment from n1 to n2.
fn segment(at_us: u64, sequence: u32, flags: u8, fate: Fate, data: &[u8]) -> Packet {
    let mut header = [0; 40];
    (header[0], header[9], header[32], header[33]) = (0x45, 6, 0x50, flags);
    header[24..28].copy_from_slice(&sequence.to_be_bytes());
    Packet {
        at_us,
        delay_us: 0,
        link: (0, 1),
        fate,
        bytes: [&header, data].concat().into(),
    }
}

fn summary(packets: &[Packet]) -> Vec<String> {
    let line = |it: Message| {
        format!(
            "{} {} {:?}",
            String::from_utf8_lossy(&it.data),
            it.sent_us,
            it.arrived_us
        )
    };
    reassemble(packets).into_iter().map(line).collect()
}

#[test]
fn message_arrives_once_and_only_after_all_earlier_bytes() {
    let packets = [
        segment(1, u32::MAX - 1, MORE, Fate::Delivered, b"ab"),
        segment(2, 0, PUSH, Fate::Delivered, b"c"),
        segment(3, 1, PUSH, Fate::Cut, b"de"),
        segment(4, 3, PUSH, Fate::Delivered, b"f"),
        segment(5, 1, PUSH, Fate::Cut, b"de"),
        segment(6, 1, PUSH, Fate::Delivered, b"defg"),
        segment(7, 5, PUSH, Fate::Lost, b"h"),
        segment(8, 6, PUSH, Fate::Delivered, b"i"),
        // A new connection reuses the ports.
        segment(9, 0, 0x02, Fate::Delivered, b""),
        segment(10, 1, PUSH, Fate::Delivered, b"j"),
    ];
    let expected = [
        "abc 1 Some(2)",
        "de 3 Some(6)",
        "f 4 Some(6)",
        "g 6 Some(6)",
        "h 7 None",
        "i 8 None",
        "j 10 Some(10)",
    ];
    assert_eq!(summary(&packets), expected);
    let continues = Vec::from_iter(reassemble(&packets).iter().map(|it| it.continues));
    assert_eq!(continues, [false, true, true, true, true, true, false]);
}

#[test]
fn overtaken_segment_keeps_its_place() {
    let late = Packet {
        delay_us: 8,
        ..segment(9, 0, PUSH, Fate::Delayed, b"a")
    };
    let packets = [segment(2, 1, PUSH, Fate::Delivered, b"b"), late];
    assert_eq!(summary(&packets), ["a 1 Some(9)", "b 2 Some(9)"]);
}

#[test]
fn datagram_is_lost_with_any_fragment() {
    let fragment = |offset, fate, data: &[u8]| {
        let mut header = [0; 20];
        (header[0], header[7], header[9]) = (0x45, offset, 17);
        Packet {
            bytes: [&header, data].concat().into(),
            ..segment(1, 0, 0, fate, b"")
        }
    };
    let packets = [
        fragment(0, Fate::Delivered, b"_header_12345678"),
        fragment(2, Fate::Lost, b"9"),
    ];
    assert_eq!(summary(&packets), ["123456789 1 None"]);
}

#[test]
fn large_capture_keeps_the_messages_near_each_end_of_the_proof() {
    let packets = (0..2000).map(|at| segment(at, at as u32 * 15_000, PUSH, Fate::Delivered, &[0; 15_000]));
    let messages = reassemble(&Vec::from_iter(packets));
    let selected = select(&messages, &[300, 1900], None);
    assert_eq!(
        [0, 300, 1000, 1900].map(|at| selected[at].is_some()),
        [false, true, false, true]
    );
}

#[test]
#[ignore = "needs a browser"]
fn diagram_opens_at_the_write_folds_searches_and_keeps_payloads_inert() {
    let sample = samples::invalid(100);
    let subject = Subject {
        keys: ["k1".to_owned()].into(),
        values: ["42".to_owned()].into(),
        ..Subject::of(&sample.input(), None)
    };
    let focus = micros(subject.focus);
    let hostile = "</script><img src=x onerror=alert(1)> é";
    let (mut packets, mut sequence) = (Vec::new(), 0);
    for index in 0..5000 {
        let text = match index {
            2510 => r#"{"put": ["k1", 42]}"#.to_owned(),
            2520 => r#"{"put": ["k12", 42]}"#.to_owned(),
            2530 => hostile.to_owned(),
            2540 => "\x1b[2J\0binary".to_owned(),
            2550 => {
                let body = format!(
                    r#"{{"entry": "{}", "note": "{}"}}"#,
                    STANDARD.encode("\n\x02k1\x12\x0242"),
                    STANDARD.encode(hostile)
                );
                format!(
                    "POST /append HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}",
                    body.len()
                )
            }
            _ => format!(r#"{{"heartbeat": {index}}}"#),
        };
        packets.push(segment(
            focus - 2_500_000 + index * 1000,
            sequence,
            PUSH,
            Fate::Delivered,
            text.as_bytes(),
        ));
        sequence += text.len() as u32;
    }
    packets.push(Packet {
        link: (1, 0),
        ..segment(focus + 2_600_000, 0, PUSH, Fate::Cut, b"\x17\x03\x03\0\x06secret")
    });
    let nodes = sample.run.nodes.iter().map(|it| it.name.clone()).collect();
    let traffic = Traffic {
        nodes,
        packets,
        ..Traffic::default()
    };
    let path = kept("diagram-samples").join("messages.html");
    std::fs::write(
        &path,
        page(
            &sample.input(),
            &subject,
            &Exhibits::default(),
            &traffic,
            Ok(None),
        ),
    )
    .expect("written");

    let browser = Browser::start().expect("Chromium and its driver are installed");
    browser.open_file(&path);
    let has = |element: &str, text: &str| {
        browser.wait_until(&format!("document.{element}.textContent.includes({text:?})"));
    };
    let enter = "\u{e007}";
    has("activeElement", &format!("{:.6} Operation", focus as f64 / 1e6));
    has("getElementById('heads')", "leader");
    has("getElementById('found')", "2 of 5001 messages contain k1 with 42");
    for text in [
        hostile,
        "similar: n1 → n2",
        "Fault starts: partition",
        "dropped by a partition: TLS, 11 bytes",
    ] {
        has("getElementById('rows')", text);
    }
    browser.press("n");
    has("activeElement", r#"["k1", 42]"#);
    browser.press("n");
    has(
        "activeElement",
        r#"POST /append {"entry": base64({1: "k1", 2: "42"}), "note": base64("</script><img"#,
    );
    browser.press(enter);
    has("activeElement", "Content-Length");
    browser.press(&format!("/0x1b5b{enter}"));
    has("activeElement", "binary");
    browser.press(enter);
    has("activeElement", "0000  1b 5b 32 4a 00");
    assert_eq!(browser.ask("return document.images.length"), 0);
    assert_eq!(browser.console(), Vec::<String>::new());
}
