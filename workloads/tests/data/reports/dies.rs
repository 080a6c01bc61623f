//! Fails in the way that its argument names.

#[allow(unconditional_recursion)]
fn depth(n: u64) -> u64 {
    std::hint::black_box(depth(n + 1)) + 1
}

extern "C" fn callback() {
    panic!("gap in the log");
}

struct Log;

impl Drop for Log {
    fn drop(&mut self) {
        panic!("cannot close");
    }
}

fn main() {
    match std::env::args().nth(1).unwrap().as_str() {
        "stack" => drop(std::thread::spawn(|| depth(0)).join()),
        "allocation" => drop(std::hint::black_box(vec![1_u8; 1 << 60])),
        "no-unwind" => callback(),
        "drop" => {
            let _log = Log;
            panic!("gap in the log");
        }
        _ => panic!("gap in the log"),
    }
}
