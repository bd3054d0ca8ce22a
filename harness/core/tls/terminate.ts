import type { Socket } from "node:net";
import { createSecureContext, TLSSocket, type TlsOptions } from "node:tls";
import { type Certificate, makeAuthority, makeCertificate } from "./certificate.ts";

/**
 * Terminates TLS in front of the fault proxy, so that faults and the log can read commands, and the server needs no
 * TLS.
 */
export interface TlsTermination {
  /** The certificate that clients must trust, as PEM. */
  ca: string;
  /** The key and certificate, for protocols that upgrade to TLS mid-connection, as with STARTTLS. */
  certificate: Certificate & Pick<TlsOptions, "SNICallback">;
  /** Wraps a client's TLS connection in a socket that carries the decrypted data. */
  decrypt(socket: Socket): Socket;
}

/**
 * Creates a self-signed certificate, and a function that decrypts clients' TLS connections.
 * @param hosts the host names that the certificate covers, in addition to the loopback address
 * @param coversAnyHost whether to issue a certificate for whichever host a client asks for
 */
export function terminateTls(hosts: readonly string[] = [], coversAnyHost = false): TlsTermination {
  const { key, cert } = makeCertificate(hosts);
  const secureContext = createSecureContext({ key, cert });
  const authority = coversAnyHost ? makeAuthority() : undefined;
  const onDemand: Pick<TlsOptions, "SNICallback"> = authority
    ? { SNICallback: (host, done) => done(null, createSecureContext(authority.issue(host))) }
    : {};
  return {
    ca: cert + (authority?.cert ?? ""),
    certificate: { key, cert, ...onDemand },
    decrypt(socket) {
      const secure = new TLSSocket(socket, { isServer: true, secureContext, ...onDemand });
      // Delegate connection resets to the underlying TCP socket, because a TLS socket cannot send one.
      secure.resetAndDestroy = () => {
        if (!socket.destroyed) socket.resetAndDestroy();
        return secure;
      };
      // Destroy the socket if the TLS handshake fails. Outside a tls.Server, Node would leave it open.
      secure.on("_tlsError", () => secure.destroy(new Error("TLS has failed")));
      return secure;
    },
  };
}
