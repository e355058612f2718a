//! The W3C Trace Context (Level 2) `traceparent` header.

use std::{fmt, str::FromStr, sync::Arc};

use opentelemetry::trace::{SpanContext, SpanId, TraceFlags, TraceId};

use crate::baggage::Baggage;

/// Name of the HTTP and Kafka header that carries a [`TraceContext`].
pub const TRACEPARENT: &str = "traceparent";

/// Name of the HTTP and Kafka header that carries a [`TraceState`].
pub const TRACESTATE: &str = "tracestate";

/// Length of a version 00 `traceparent` in bytes.
pub const LENGTH: usize = 55;

/// Flags that are passed on: `sampled` and, since Level 2, `random-trace-id`. A sender must set all others to zero.
const KNOWN_FLAGS: u8 = 0b11;
/// Flag `random-trace-id` (Level 2): the right half of the trace ID is random.
const RANDOM: u8 = 0b10;

/// A W3C trace context.
///
/// Small and `Copy`, because every request, outbox message and Kafka record carries one.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct TraceContext {
    trace_id: TraceId,
    span_id: SpanId,
    flags: u8,
}

/// The `tracestate` of other tracing systems, which is passed on unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceState(Arc<str>);

impl TraceState {
    /// Limits of the specification. A member is a key and a value of up to 256 characters each.
    const MAX_MEMBERS: usize = 32;
    const MAX_MEMBER_LENGTH: usize = 513;

    /// Joins `tracestate` headers and drops malformed and excess members. Returns `None` if no member remains.
    pub fn parse<'a>(headers: impl IntoIterator<Item = &'a [u8]>) -> Option<Self> {
        let is_valid = |member: &&str| {
            member.len() <= Self::MAX_MEMBER_LENGTH
                && member.bytes().all(|byte| matches!(byte, b' '..=b'~'))
                && member.split_once('=').is_some_and(|(key, value)| !key.is_empty() && !value.is_empty())
        };
        let members = headers.into_iter().flat_map(std::str::from_utf8).flat_map(|header| header.split(','));
        let members: Vec<&str> = members.map(str::trim).filter(is_valid).take(Self::MAX_MEMBERS).collect();
        (!members.is_empty()).then(|| Self(members.join(",").into()))
    }

    /// Returns the header value.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The trace context and baggage passed on with a request or message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PropagatedContext {
    /// The trace context, if there is one.
    pub trace: Option<TraceContext>,
    /// The caller's trace state, if there is any.
    pub trace_state: Option<TraceState>,
    /// The caller's baggage, if there is any.
    pub baggage: Option<Baggage>,
}

impl From<Option<TraceContext>> for PropagatedContext {
    fn from(trace: Option<TraceContext>) -> Self {
        Self { trace, ..Self::default() }
    }
}

/// An error for text that is not a valid `traceparent`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTraceparent {
    /// Wrong length, or dashes in the wrong positions.
    #[error("invalid traceparent; expected version-traceid-spanid-flags with 2, 32, 16 and 2 digits")]
    Shape,
    /// A character that is not a lower-case hexadecimal digit.
    #[error("invalid traceparent; expected only the digits 0 to 9 and a to f, in lower case")]
    Digit,
    /// The forbidden version ff.
    #[error("invalid traceparent: version ff is forbidden")]
    Version,
    /// A trace ID or span ID of zeros only.
    #[error("invalid traceparent: the trace ID and the span ID must not be all zeros")]
    Zero,
}

impl TraceContext {
    /// Converts a valid OpenTelemetry span context. Returns `None` for an invalid one, such as that of a no-op span.
    pub fn from_span_context(span: &SpanContext) -> Option<Self> {
        span.is_valid().then(|| Self {
            trace_id: span.trace_id(),
            span_id: span.span_id(),
            flags: span.trace_flags().to_u8() & KNOWN_FLAGS,
        })
    }

    /// Parses the value of a `traceparent` header.
    ///
    /// In versions above 00, only the fields of version 00 are parsed, as the specification requires.
    ///
    /// # Errors
    /// Returns an error if the value is invalid. By the specification, the request then continues as if it had no
    /// header.
    pub fn from_header(octets: &[u8]) -> Result<Self, InvalidTraceparent> {
        let fixed: &[u8; LENGTH] = octets.first_chunk().ok_or(InvalidTraceparent::Shape)?;
        if fixed[2] != b'-' || fixed[35] != b'-' || fixed[52] != b'-' {
            return Err(InvalidTraceparent::Shape);
        }
        let version = parse_hex(&fixed[0..2])? as u8;
        match (version, octets.get(LENGTH)) {
            (0xff, _) => return Err(InvalidTraceparent::Version),
            (0, Some(_)) => return Err(InvalidTraceparent::Shape),
            (_, Some(&next)) if next != b'-' => return Err(InvalidTraceparent::Shape),
            _ => {}
        }
        let trace_id = parse_hex(&fixed[3..35])?;
        let span_id = parse_hex(&fixed[36..52])? as u64;
        let flags = parse_hex(&fixed[53..55])? as u8;
        if trace_id == 0 || span_id == 0 {
            return Err(InvalidTraceparent::Zero);
        }
        Ok(Self { trace_id: trace_id.into(), span_id: span_id.into(), flags: flags & KNOWN_FLAGS })
    }

    /// Encodes the context as a version 00 `traceparent`, without allocating.
    pub fn to_header(self) -> Traceparent {
        let mut text = *b"00-00000000000000000000000000000000-0000000000000000-00";
        write_hex(&mut text[3..35], &self.trace_id.to_bytes());
        write_hex(&mut text[36..52], &self.span_id.to_bytes());
        write_hex(&mut text[53..55], &[self.flags]);
        Traceparent(text)
    }

    /// Creates the context of a new span in a trace with a random ID.
    pub(crate) fn new(trace_id: TraceId, span_id: SpanId, sampled: bool) -> Self {
        Self { trace_id, span_id, flags: RANDOM | u8::from(sampled) }
    }

    /// Takes the flag `random-trace-id` from the parent, because only the creator of the trace ID may set it.
    pub(crate) fn below(self, parent: Option<Self>) -> Self {
        parent.map_or(self, |parent| Self { flags: self.flags & (parent.flags | !RANDOM), ..self })
    }

    /// Returns the flags as the header and OTLP encode them.
    pub(crate) fn flags(self) -> u8 {
        self.flags
    }

    /// Returns the trace ID.
    pub fn trace_id(self) -> TraceId {
        self.trace_id
    }

    /// Returns the ID of the parent span.
    pub fn span_id(self) -> SpanId {
        self.span_id
    }

    /// Returns whether the trace is sampled.
    pub fn is_sampled(self) -> bool {
        TraceFlags::new(self.flags).is_sampled()
    }

    /// Converts to an OpenTelemetry span context, marked as remote.
    pub fn to_span_context(self) -> SpanContext {
        SpanContext::new(self.trace_id, self.span_id, TraceFlags::new(self.flags), true, Default::default())
    }
}

impl FromStr for TraceContext {
    type Err = InvalidTraceparent;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::from_header(text.as_bytes())
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_header().as_str())
    }
}

impl fmt::Debug for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// An encoded `traceparent` header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Traceparent([u8; LENGTH]);

impl Traceparent {
    /// Returns the header value as text.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).expect("holds only hexadecimal digits and dashes")
    }

    /// Returns the header value as bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

fn parse_hex(digits: &[u8]) -> Result<u128, InvalidTraceparent> {
    digits.iter().try_fold(0u128, |value, digit| {
        let digit = match digit {
            b'0'..=b'9' => digit - b'0',
            b'a'..=b'f' => digit - b'a' + 10,
            _ => return Err(InvalidTraceparent::Digit),
        };
        Ok(value << 4 | u128::from(digit))
    })
}

fn write_hex(to: &mut [u8], octets: &[u8]) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    for (pair, octet) in to.chunks_exact_mut(2).zip(octets) {
        pair[0] = DIGITS[usize::from(octet >> 4)];
        pair[1] = DIGITS[usize::from(octet & 0xf)];
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn contexts_survive_encoding_and_parsing(trace in 1u128.., span in 1u64.., flags in 0u8..4) {
            let context = TraceContext { trace_id: trace.into(), span_id: span.into(), flags };
            prop_assert_eq!(context.to_string().parse(), Ok(context));
            prop_assert_eq!(TraceContext::from_span_context(&context.to_span_context()), Some(context));
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(octets in proptest::collection::vec(any::<u8>(), 0..80)) {
            let _ = TraceContext::from_header(&octets);
        }

        #[test]
        fn almost_valid_headers_do_not_panic(text in "[0-9a-fA-F]{2}-[0-9a-fg]{32}-[0-9a-f]{16}-[0-9a-f]{2}(-.*)?") {
            if let Ok(context) = text.parse::<TraceContext>() {
                prop_assert_eq!(&context.to_string()[3..52], &text[3..52]);
            }
        }

        #[test]
        fn changing_a_byte_changes_the_result(index in 3usize..52, byte in any::<u8>()) {
            let mut octets = EXAMPLE.as_bytes().to_vec();
            prop_assume!(octets[index] != byte);
            octets[index] = byte;
            prop_assert_ne!(TraceContext::from_header(&octets), EXAMPLE.parse());
        }
    }

    /// From the specification.
    const EXAMPLE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn the_example_of_the_specification_is_parsed() {
        let context: TraceContext = EXAMPLE.parse().unwrap();
        assert_eq!(context.trace_id().to_string(), "4bf92f3577b34da6a3ce929d0e0e4736");
        assert_eq!(context.span_id().to_string(), "00f067aa0ba902b7");
        assert!(context.is_sampled());
        assert_eq!(context.to_string(), EXAMPLE);
    }

    #[test]
    fn invalid_headers_are_rejected() {
        for (text, error) in [
            ("", InvalidTraceparent::Shape),
            ("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7", InvalidTraceparent::Shape),
            ("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-x", InvalidTraceparent::Shape),
            ("01-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01x", InvalidTraceparent::Shape),
            ("00_4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", InvalidTraceparent::Shape),
            ("ff-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", InvalidTraceparent::Version),
            ("00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01", InvalidTraceparent::Digit),
            ("00-00000000000000000000000000000000-00f067aa0ba902b7-01", InvalidTraceparent::Zero),
            ("00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01", InvalidTraceparent::Zero),
        ] {
            assert_eq!(text.parse::<TraceContext>(), Err(error), "{text}");
        }
    }

    #[test]
    fn known_fields_of_later_versions_are_parsed() {
        let later = "42-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-ff-more";
        let context: TraceContext = later.parse().unwrap();
        assert_eq!(context.to_string(), "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-03");
    }

    #[test]
    fn the_random_flag_is_inherited() {
        for (flags, expected) in [("01", 1), ("03", 3)] {
            let parent: TraceContext =
                format!("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-{flags}").parse().unwrap();
            assert_eq!(TraceContext::new(parent.trace_id(), 1.into(), true).below(Some(parent)).flags(), expected);
        }
    }

    proptest::proptest! {
        #[test]
        fn a_trace_state_keeps_its_valid_members(noise in "[^=]{0,20}", member in "[a-z]{1,9}=[a-z:;]{1,9}") {
            let state = TraceState::parse([format!("{noise}, {member} ,").as_bytes(), b"b=2"]).unwrap();
            assert_eq!(state.as_str(), format!("{member},b=2"));
        }
    }
}
