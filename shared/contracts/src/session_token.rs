//! Signed session tokens.

use std::fmt;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

/// First byte of every token.
const FORMAT_VERSION: u8 = 1;
/// Format version, database cluster and both positions.
const BODY_BYTES: usize = 1 + 3 * 8;
/// Length of the truncated HMAC: half of SHA-256's output, the minimum of RFC 2104, section 5.
const MAC_BYTES: usize = 16;
const BYTES: usize = BODY_BYTES + MAC_BYTES;
/// Signed with the token, so that no other signature by the same key is a valid token.
const DOMAIN_PREFIX: &[u8] = b"plumbline session token\0";

/// The positions of a session's last write and last read. Opaque to callers.
///
/// Encoded as base64url (RFC 4648, section 5, without padding) of the format version, the id of the database cluster,
/// both positions and a truncated HMAC. [`consistency`](crate::consistency) explains positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SessionToken {
    /// Position of the session's newest write; 0 if there is none.
    pub last_written: u64,
    /// Position of the newest write the session has read; 0 if there is none.
    pub last_read: u64,
}

/// Reason a session token is rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSessionToken {
    /// Not base64url, or too long.
    #[error("is not a session token: not base64url, or too long")]
    Malformed,
    /// The end is missing.
    #[error("is truncated; send the complete token")]
    Truncated,
    /// A format version this build does not support.
    #[error("has the unsupported version {0}")]
    UnsupportedVersion(u8),
    /// Modified, or signed with another key.
    #[error("has an invalid signature: it was modified, or comes from another installation")]
    BadSignature,
    /// Issued for another database cluster.
    #[error("belongs to another database cluster")]
    WrongDatabase,
}

impl SessionToken {
    /// Merges two tokens by taking the newer of each position.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self { last_written: self.last_written.max(other.last_written), last_read: self.last_read.max(other.last_read) }
    }

    /// Encodes and signs the token. It is valid only for this database cluster.
    pub fn encode(self, key: &SessionKey, cluster: u64) -> String {
        let mut bytes = [0; BYTES];
        bytes[0] = FORMAT_VERSION;
        for (at, number) in [cluster, self.last_written, self.last_read].into_iter().enumerate() {
            bytes[1 + 8 * at..][..8].copy_from_slice(&number.to_be_bytes());
        }
        let (body, mac) = bytes.split_at_mut(BODY_BYTES);
        mac.copy_from_slice(&key.sign(&[DOMAIN_PREFIX, body]));
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Decodes a token made by [`encode`](Self::encode).
    ///
    /// # Errors
    /// Returns an error if the text is not a token, was modified, or belongs to another key or database cluster.
    pub fn decode(text: &str, key: &SessionKey, cluster: u64) -> Result<Self, InvalidSessionToken> {
        let mut bytes = [0; BYTES];
        let length = URL_SAFE_NO_PAD.decode_slice(text, &mut bytes).map_err(|_| malformed_or_truncated(text))?;
        match bytes[..length] {
            [] => return Err(InvalidSessionToken::Truncated),
            [FORMAT_VERSION, ..] => {}
            [version, ..] => return Err(InvalidSessionToken::UnsupportedVersion(version)),
        }
        if length < BYTES {
            return Err(InvalidSessionToken::Truncated);
        }
        let (body, mac) = bytes.split_at(BODY_BYTES);
        if !key.verify(&[DOMAIN_PREFIX, body], mac) {
            return Err(InvalidSessionToken::BadSignature);
        }
        let number = |at: usize| body[1 + 8 * at..][..8].iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        if number(0) != cluster {
            return Err(InvalidSessionToken::WrongDatabase);
        }
        Ok(Self { last_written: number(1), last_read: number(2) })
    }
}

/// Distinguishes a truncated token from other malformed text. Base64 cut within a byte fails to decode as well.
fn malformed_or_truncated(text: &str) -> InvalidSessionToken {
    let alphabet = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    let whole = BYTES.div_ceil(3) * 4 - 1;
    if text.len() < whole && text.bytes().all(alphabet) {
        InvalidSessionToken::Truncated
    } else {
        InvalidSessionToken::Malformed
    }
}

/// The HMAC-SHA-256 key (RFC 2104) that signs session tokens; the same for all services of an installation.
///
/// A leaked key lets callers claim any position. Such reads fall back to the primary; they expose no additional data.
#[derive(Clone)]
pub struct SessionKey(Hmac<Sha256>);

impl SessionKey {
    /// The minimum length of a key.
    pub const MIN_BYTES: usize = 16;

    /// Creates a key. 32 random bytes are best.
    pub fn new(bytes: &[u8]) -> Self {
        Self(Hmac::new_from_slice(bytes).expect("HMAC takes keys of every length"))
    }

    fn sign(&self, parts: &[&[u8]]) -> [u8; MAC_BYTES] {
        let mut mac = [0; MAC_BYTES];
        mac.copy_from_slice(&self.hmac(parts).finalize().into_bytes()[..MAC_BYTES]);
        mac
    }

    /// Verifies a truncated HMAC in constant time.
    fn verify(&self, parts: &[&[u8]], mac: &[u8]) -> bool {
        self.hmac(parts).verify_truncated_left(mac).is_ok()
    }

    fn hmac(&self, parts: &[&[u8]]) -> Hmac<Sha256> {
        let mut mac = self.0.clone();
        parts.iter().for_each(|part| mac.update(part));
        mac
    }
}

impl fmt::Debug for SessionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionKey(…)")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CLUSTER: u64 = 7_388_134_912_237_123_456;

    fn key() -> SessionKey {
        SessionKey::new(b"0123456789abcdef")
    }

    fn token() -> impl Strategy<Value = SessionToken> {
        (any::<u64>(), any::<u64>()).prop_map(|(last_written, last_read)| SessionToken { last_written, last_read })
    }

    proptest! {
        #[test]
        fn tokens_round_trip(token in token(), cluster in any::<u64>()) {
            let text = token.encode(&key(), cluster);
            prop_assert_eq!(SessionToken::decode(&text, &key(), cluster), Ok(token));
            prop_assert!(text.len() == 55 && text.bytes().all(|byte| byte.is_ascii_graphic()));
        }

        #[test]
        fn any_flipped_bit_is_detected(token in token(), bit in 0..BYTES * 8) {
            let mut bytes = URL_SAFE_NO_PAD.decode(token.encode(&key(), CLUSTER)).unwrap();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let result = SessionToken::decode(&URL_SAFE_NO_PAD.encode(&bytes), &key(), CLUSTER);
            let expected = match bit {
                0..8 => InvalidSessionToken::UnsupportedVersion(bytes[0]),
                _ => InvalidSessionToken::BadSignature,
            };
            prop_assert_eq!(result, Err(expected));
        }

        #[test]
        fn any_changed_character_is_detected(token in token(), at in 0..55usize, other in any::<char>()) {
            let text = token.encode(&key(), CLUSTER);
            let changed: String = text.chars().enumerate().map(|(n, c)| if n == at { other } else { c }).collect();
            prop_assert_eq!(SessionToken::decode(&changed, &key(), CLUSTER).is_ok(), changed == text);
        }

        #[test]
        fn truncation_is_detected_at_every_length(token in token(), length in 0..55usize) {
            let result = SessionToken::decode(&token.encode(&key(), CLUSTER)[..length], &key(), CLUSTER);
            prop_assert_eq!(result, Err(InvalidSessionToken::Truncated));
        }

        #[test]
        fn arbitrary_text_is_rejected_without_a_panic(text in ".{0,80}") {
            prop_assert!(SessionToken::decode(&text, &key(), CLUSTER).is_err());
        }

        #[test]
        fn merging_takes_the_newer_positions(a in token(), b in token(), c in token()) {
            prop_assert_eq!(a.merge(b), b.merge(a));
            prop_assert_eq!(a.merge(a), a);
            prop_assert_eq!(a.merge(b).merge(c), a.merge(b.merge(c)));
            prop_assert_eq!(a.merge(SessionToken::default()), a);
            let both = a.merge(b);
            prop_assert!(both.last_written >= a.last_written && both.last_read >= a.last_read);
        }
    }

    #[test]
    fn tokens_of_another_key_or_database_are_rejected() {
        let text = SessionToken { last_written: 3, last_read: 4 }.encode(&key(), CLUSTER);
        let other = SessionKey::new(b"0123456789abcdeg");
        assert_eq!(SessionToken::decode(&text, &other, CLUSTER), Err(InvalidSessionToken::BadSignature));
        assert_eq!(SessionToken::decode(&text, &key(), CLUSTER + 1), Err(InvalidSessionToken::WrongDatabase));
    }

    #[test]
    fn malformed_truncated_and_unsupported_tokens_are_distinguished() {
        let decode = |text: &str| SessionToken::decode(text, &key(), CLUSTER).unwrap_err();
        let longer = SessionToken::default().encode(&key(), CLUSTER) + "AAAA";
        for text in ["no token", "a+b/c=", "tokén", &longer, &"A".repeat(10_000)] {
            assert_eq!(decode(text), InvalidSessionToken::Malformed, "{text:.60}");
        }
        assert_eq!(decode(""), InvalidSessionToken::Truncated);
        assert_eq!(decode("AQ"), InvalidSessionToken::Truncated);
        assert_eq!(decode("Ag"), InvalidSessionToken::UnsupportedVersion(2));
    }

    #[test]
    fn debug_does_not_print_the_key() {
        assert_eq!(format!("{:?}", key()), "SessionKey(…)");
    }
}
