import { generateKeyPairSync, type KeyObject, randomBytes, sign, X509Certificate } from "node:crypto";
import { AsnConvert, OctetString } from "@peculiar/asn1-schema";
import * as x509 from "@peculiar/asn1-x509";

// Generates X.509 certificates (RFC 5280), because Node cannot, and a machine may lack openssl.

const ECDSA_WITH_SHA256 = new x509.AlgorithmIdentifier({ algorithm: "1.2.840.10045.4.3.2" });
const COMMON_NAME = "2.5.4.3";
/** Valid from 1970 to 2049, so that even a client with a fake clock accepts the certificate. */
const VALIDITY = new x509.Validity({ notBefore: new Date(0), notAfter: new Date("2049-12-31T23:59:59Z") });

/** A certificate with its private key. Both are PEM. */
export interface Certificate {
  key: string;
  cert: string;
}

interface Identity {
  publicKey: KeyObject;
  privateKey: KeyObject;
  serial: Buffer;
  name: x509.Name;
}

function makeIdentity(): Identity {
  // A leading 1 keeps the DER-encoded serial number positive.
  const serial = Buffer.concat([Buffer.from([1]), randomBytes(8)]);
  // Use a unique subject name, because a client that trusts several certificates looks them up by name.
  const value = new x509.AttributeValue({ utf8String: `Holdfast ${serial.toString("hex")}` });
  const name = new x509.Name([
    new x509.RelativeDistinguishedName([new x509.AttributeTypeAndValue({ type: COMMON_NAME, value })]),
  ]);
  return { ...generateKeyPairSync("ec", { namedCurve: "P-256" }), serial, name };
}

const toArrayBuffer = (bytes: Buffer): ArrayBuffer => new Uint8Array(bytes).buffer;

function certify(subject: Identity, issuer: Identity, extensions: x509.Extension[]): Certificate {
  const publicKey = subject.publicKey.export({ type: "spki", format: "der" });
  const tbsCertificate = new x509.TBSCertificate({
    version: x509.Version.v3,
    serialNumber: toArrayBuffer(subject.serial),
    signature: ECDSA_WITH_SHA256,
    issuer: issuer.name,
    validity: VALIDITY,
    subject: subject.name,
    subjectPublicKeyInfo: AsnConvert.parse(publicKey, x509.SubjectPublicKeyInfo),
    extensions: new x509.Extensions(extensions),
  });
  const signatureValue = toArrayBuffer(
    sign("sha256", Buffer.from(AsnConvert.serialize(tbsCertificate)), issuer.privateKey),
  );
  const signed = new x509.Certificate({ tbsCertificate, signatureAlgorithm: ECDSA_WITH_SHA256, signatureValue });
  return {
    key: String(subject.privateKey.export({ type: "pkcs8", format: "pem" })),
    cert: new X509Certificate(Buffer.from(AsnConvert.serialize(signed))).toString(),
  };
}

const makeExtension = (extnID: string, value: unknown, critical = false): x509.Extension =>
  new x509.Extension({ extnID, critical, extnValue: new OctetString(AsnConvert.serialize(value)) });

function encodeHostNames(hosts: readonly string[]): x509.Extension {
  const names = [...["localhost", ...hosts].map((dNSName) => ({ dNSName })), { iPAddress: "127.0.0.1" }];
  const value = new x509.SubjectAlternativeName(names.map((name) => new x509.GeneralName(name)));
  return makeExtension(x509.id_ce_subjectAltName, value);
}

/** A new key, and a self-signed certificate for `localhost`, `127.0.0.1` and further hosts. */
export function makeCertificate(hosts: readonly string[] = []): Certificate {
  const identity = makeIdentity();
  return certify(identity, identity, [encodeHostNames(hosts)]);
}

/**
 * A certificate authority, for hosts that are not known when a client loads its trusted certificates. Its key never
 * leaves memory.
 */
export function makeAuthority(): { cert: string; issue(host: string): Certificate } {
  const authority = makeIdentity();
  // Strict verification, the default since Python 3.13, requires the key identifiers and the key usage.
  const keyIdentifier = new x509.SubjectKeyIdentifier(authority.serial);
  const issuerId = makeExtension(x509.id_ce_authorityKeyIdentifier, new x509.AuthorityKeyIdentifier({ keyIdentifier }));
  const ofAuthority = [
    makeExtension(x509.id_ce_basicConstraints, new x509.BasicConstraints({ cA: true }), true),
    makeExtension(x509.id_ce_keyUsage, new x509.KeyUsage(x509.KeyUsageFlags.keyCertSign), true),
    makeExtension(x509.id_ce_subjectKeyIdentifier, keyIdentifier),
  ];
  return {
    cert: certify(authority, authority, ofAuthority).cert,
    issue: (host) => certify(makeIdentity(), authority, [encodeHostNames([host]), issuerId]),
  };
}
