//! What a CA signs to end trust or to hand it on. It may be a CA of another program, with any name and any kind of key.

use yasna::{DERWriter, Tag};

use super::{BASIC_CONSTRAINTS, KEY_USAGE, write_algorithm, write_bits, write_extension, write_time};
use crate::{
    Authority, AuthorityError, Certificate,
    certificate::{labeled, to_pem},
};

const SUBJECT_KEY: &[u64] = &[2, 5, 29, 14];
const CRL_NUMBER: &[u64] = &[2, 5, 29, 20];
/// The key usages `keyCertSign` and `cRLSign`.
const CA_USAGES: [u8; 2] = [5, 6];

impl Authority {
    /// A cross certificate for another CA, as PEM: whoever trusts this CA then also trusts what that one signs.
    ///
    /// # Errors
    /// A time that cannot be written; a key that does not sign.
    pub fn cross_sign(&self, other: &Certificate, serial: u128) -> Result<String, AuthorityError> {
        let der = self.signed(|writer, scheme| {
            writer.write_sequence(|writer| {
                // Version 3.
                writer.next().write_tagged(Tag::context(0), |writer| writer.write_u8(2));
                writer.next().write_bigint_bytes(&serial.to_be_bytes(), true);
                write_algorithm(writer.next(), scheme);
                writer.next().write_der(&self.certificate.subject);
                writer.next().write_sequence(|writer| {
                    write_time(writer.next(), other.not_before_unix_s)?;
                    write_time(writer.next(), self.certificate.not_after_unix_s)
                })?;
                writer.next().write_der(&other.subject);
                writer.next().write_der(other.key.as_der());
                writer.next().write_tagged(Tag::context(3), |writer| {
                    writer.write_sequence(|writer| {
                        write_extension(writer, KEY_USAGE, true, |writer| write_bits(writer, &CA_USAGES));
                        write_extension(writer, BASIC_CONSTRAINTS, true, |writer| {
                            writer.write_sequence(|writer| writer.next().write_bool(true));
                        });
                        if !other.key_id.is_empty() {
                            write_extension(writer, SUBJECT_KEY, false, |writer| writer.write_bytes(&other.key_id));
                        }
                        self.write_key_id(writer);
                    });
                });
                Ok(())
            })
        });
        Ok(to_pem(&der?))
    }

    /// A certificate revocation list, as PEM. `serials` are big-endian, and at least one. It holds until the CA expires.
    ///
    /// # Errors
    /// As [`Self::cross_sign`].
    pub fn revocation_list(&self, serials: &[Vec<u8>], now_unix_s: i64) -> Result<String, AuthorityError> {
        let entry = |writer: DERWriter<'_>, serial: &[u8]| {
            writer.write_sequence(|writer| {
                writer.next().write_bigint_bytes(serial, true);
                write_time(writer.next(), now_unix_s)
            })
        };
        let der = self.signed(|writer, scheme| {
            writer.write_sequence(|writer| {
                // Version 2.
                writer.next().write_u8(1);
                write_algorithm(writer.next(), scheme);
                writer.next().write_der(&self.certificate.subject);
                write_time(writer.next(), now_unix_s)?;
                write_time(writer.next(), self.certificate.not_after_unix_s.max(now_unix_s))?;
                writer.next().write_sequence(|writer| serials.iter().try_for_each(|one| entry(writer.next(), one)))?;
                writer.next().write_tagged(Tag::context(0), |writer| {
                    writer.write_sequence(|writer| {
                        self.write_key_id(writer);
                        write_extension(writer, CRL_NUMBER, false, |writer| {
                            writer.write_u64(now_unix_s.unsigned_abs())
                        });
                    });
                });
                Ok(())
            })
        });
        Ok(labeled("X509 CRL", &der?))
    }
}
