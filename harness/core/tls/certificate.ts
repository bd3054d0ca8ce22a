import { generateKeyPairSync, type KeyPairKeyObjectResult, randomBytes, sign, X509Certificate } from "node:crypto";

// Generates X.509 certificates (RFC 5280, section 4.1), because Node cannot, and a machine may lack openssl.

/** Encodes an ASN.1 DER value. Its content must be shorter than 64 KB. */
function der(tag: number, ...parts: Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const { length } = content;
  const size = length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.from([tag, ...size]), content]);
}

const sequence = (...parts: Buffer[]): Buffer => der(0x30, ...parts);
const objectId = (hex: string): Buffer => der(0x06, Buffer.from(hex, "hex"));
const utcTime = (text: string): Buffer => der(0x17, Buffer.from(text));

const VERSION_3 = der(0xa0, der(0x02, Buffer.from([2])));
const ECDSA_WITH_SHA256 = sequence(objectId("2a8648ce3d040302"));
const COMMON_NAME = objectId("550403");
const SUBJECT_ALT_NAME = objectId("551d11");
const SUBJECT_KEY_ID = objectId("551d0e");
const AUTHORITY_KEY_ID = objectId("551d23");
const TRUE = der(0x01, Buffer.from([0xff]));
/** The critical extensions basicConstraints (cA) and keyUsage (keyCertSign). */
const IS_AUTHORITY = sequence(objectId("551d13"), TRUE, der(0x04, sequence(TRUE)));
const SIGNS_CERTIFICATES = sequence(objectId("551d0f"), TRUE, der(0x04, der(0x03, Buffer.from([2, 4]))));
/** Valid from 1970 to 2049, so that even a client with a fake clock accepts the certificate. */
const VALIDITY = sequence(utcTime("700101000000Z"), utcTime("491231235959Z"));
const LOOPBACK_ADDRESS = der(0x87, Buffer.from([127, 0, 0, 1]));

/** A certificate with its private key. Both are PEM. */
export interface Certificate {
  key: string;
  cert: string;
}

interface Identity extends KeyPairKeyObjectResult {
  serial: Buffer;
  name: Buffer;
}

function makeIdentity(): Identity {
  // A leading 1 keeps the DER-encoded serial number positive.
  const serial = Buffer.concat([Buffer.from([1]), randomBytes(8)]);
  // Use a unique subject name, because a client that trusts several certificates looks them up by name.
  const name = sequence(der(0x31, sequence(COMMON_NAME, der(0x0c, Buffer.from(`Holdfast ${serial.toString("hex")}`)))));
  return { ...generateKeyPairSync("ec", { namedCurve: "P-256" }), serial, name };
}

function certify(subject: Identity, issuer: Identity, extensions: readonly Buffer[]): Certificate {
  const body = sequence(
    VERSION_3,
    der(0x02, subject.serial),
    ECDSA_WITH_SHA256,
    issuer.name,
    VALIDITY,
    subject.name,
    subject.publicKey.export({ type: "spki", format: "der" }),
    der(0xa3, sequence(...extensions)),
  );
  const signature = der(0x03, Buffer.from([0]), sign("sha256", body, issuer.privateKey));
  return {
    key: String(subject.privateKey.export({ type: "pkcs8", format: "pem" })),
    cert: new X509Certificate(sequence(body, ECDSA_WITH_SHA256, signature)).toString(),
  };
}

function encodeHostNames(hosts: readonly string[]): Buffer {
  const names = sequence(...["localhost", ...hosts].map((host) => der(0x82, Buffer.from(host))), LOOPBACK_ADDRESS);
  return sequence(SUBJECT_ALT_NAME, der(0x04, names));
}

/** A new key, and a self-signed certificate for `localhost`, `127.0.0.1` and further hosts. */
export function makeCertificate(hosts: readonly string[] = []): Certificate {
  const identity = makeIdentity();
  return certify(identity, identity, [encodeHostNames(hosts)]);
}

/** A certificate authority, for hosts that are not known when a client loads its trusted certificates. Its key never leaves memory. */
export function makeAuthority(): { cert: string; issue(host: string): Certificate } {
  const authority = makeIdentity();
  // Strict verification, the default since Python 3.13, requires the key identifiers and the key usage.
  const ownId = sequence(SUBJECT_KEY_ID, der(0x04, der(0x04, authority.serial)));
  const issuerId = sequence(AUTHORITY_KEY_ID, der(0x04, sequence(der(0x80, authority.serial))));
  return {
    cert: certify(authority, authority, [IS_AUTHORITY, SIGNS_CERTIFICATES, ownId]).cert,
    issue: (host) => certify(makeIdentity(), authority, [encodeHostNames([host]), issuerId]),
  };
}
