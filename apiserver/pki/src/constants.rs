//! The meaning of the Kubernetes API's usages in a certificate (RFC 5280, 4.2.1.3 and 4.2.1.12).

/// How a usage is written in a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// The number of a bit of the extension for key usages.
    Bit(u8),
    /// A member of the extension for extended key usages.
    Purpose(&'static [u64]),
}

use Meaning::{Bit, Purpose};

/// The usages that a request may name.
pub const USAGES: [(&str, Meaning); 23] = [
    ("any", Purpose(&[2, 5, 29, 37, 0])),
    ("cert sign", Bit(5)),
    ("client auth", Purpose(&[1, 3, 6, 1, 5, 5, 7, 3, 2])),
    ("code signing", Purpose(&[1, 3, 6, 1, 5, 5, 7, 3, 3])),
    ("content commitment", Bit(1)),
    ("crl sign", Bit(6)),
    ("data encipherment", Bit(3)),
    ("decipher only", Bit(8)),
    ("digital signature", Bit(0)),
    ("email protection", Purpose(&[1, 3, 6, 1, 5, 5, 7, 3, 4])),
    ("encipher only", Bit(7)),
    ("ipsec end system", Purpose(&[1, 3, 6, 1, 5, 5, 7, 3, 5])),
    ("ipsec tunnel", Purpose(&[1, 3, 6, 1, 5, 5, 7, 3, 6])),
    ("ipsec user", Purpose(&[1, 3, 6, 1, 5, 5, 7, 3, 7])),
    ("key agreement", Bit(4)),
    ("key encipherment", Bit(2)),
    ("microsoft sgc", Purpose(&[1, 3, 6, 1, 4, 1, 311, 10, 3, 3])),
    ("netscape sgc", Purpose(&[2, 16, 840, 1, 113_730, 4, 1])),
    ("ocsp signing", Purpose(&[1, 3, 6, 1, 5, 5, 7, 3, 9])),
    ("s/mime", Purpose(&[1, 3, 6, 1, 5, 5, 7, 3, 4])),
    ("server auth", Purpose(&[1, 3, 6, 1, 5, 5, 7, 3, 1])),
    ("signing", Bit(0)),
    ("timestamping", Purpose(&[1, 3, 6, 1, 5, 5, 7, 3, 8])),
];
