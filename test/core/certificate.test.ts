import { X509Certificate } from "node:crypto";
import { expect, test } from "vitest";
import { makeAuthority, makeCertificate } from "../../harness/core/tls/certificate.ts";

test("a self-signed certificate covers the loopback address and its hosts", () => {
  const cert = new X509Certificate(makeCertificate(["redis.test"]).cert);
  expect(cert.verify(cert.publicKey)).toBe(true);
  expect(cert.subjectAltName).toBe("DNS:localhost, DNS:redis.test, IP Address:127.0.0.1");
  expect(Date.parse(cert.validFrom)).toBe(0);
});

test("an authority signs the certificates that it issues", () => {
  const authority = makeAuthority();
  const [own, issued] = [authority, authority.issue("api.test")].map(({ cert }) => new X509Certificate(cert));
  expect([own.ca, issued.ca, issued.checkIssued(own), issued.verify(own.publicKey)]).toEqual([true, false, true, true]);
  expect(issued.checkHost("api.test")).toBe("api.test");
});
