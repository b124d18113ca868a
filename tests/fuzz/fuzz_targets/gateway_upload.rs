//! Fuzzes the gateway's signature parser and body decoder. They must not panic, and the upstream's
//! request must be complete only if the body is accepted.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tidegate_gateway_protocol::{
    payload::{Decoder, Step},
    signature::{self, Authentication},
};
use tidegate_policy::UnixMillis;

/// 2013-05-24T00:00:00Z, the time in the seeds.
const NOW: UnixMillis = UnixMillis(1_369_353_600_000);

fuzz_target!(|data: &[u8]| {
    // The URI, one line per header, an empty line and the body.
    let Ok(text) = std::str::from_utf8(data) else { return };
    let (head, body) = text.split_once("\n\n").unwrap_or((text, ""));
    let mut lines = head.lines();
    let mut request = http::Request::put(lines.next().unwrap_or_default());
    for (name, value) in lines.filter_map(|line| line.split_once(": ")) {
        request = request.header(name, value);
    }
    let Ok(request) = request.body(()) else { return };
    let Ok(parsed) = signature::parse(&request.into_parts().0, NOW) else { return };
    let seed = match &parsed.authentication {
        Authentication::S3(signature) => Some(&signature.signed),
        _ => None,
    };
    let Ok(mut decoder) = Decoder::new(&parsed.head, seed) else { return };
    let (mut input, mut missing) = (body.as_bytes().to_vec().into(), None);
    loop {
        match decoder.step(&mut input, true) {
            Ok(Step::NeedInput) => panic!("the input has ended"),
            Ok(Step::Verify(batch)) => decoder.confirm(batch),
            Ok(Step::Start(framing)) => missing = Some(framing.content_length()),
            Ok(Step::Data(data)) => {
                missing = Some(missing.unwrap().checked_sub(data.len() as u64).unwrap());
            }
            Ok(Step::Done(_)) => return assert_eq!(missing, Some(0)),
            Err(_) => return assert_ne!(missing, Some(0)),
        }
    }
});
