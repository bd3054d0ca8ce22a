import type { Socket } from "node:net";
import { createSecureContext, TLSSocket } from "node:tls";
import { type Certificate, makeCertificate } from "./certificate.ts";

/** Terminates TLS in front of the fault proxy, so that faults and the log can read commands, and the server needs no TLS. */
export interface TlsTermination {
  /** The certificate that clients must trust, as PEM. */
  ca: string;
  /** The key and certificate, for protocols that upgrade to TLS mid-connection, as with STARTTLS. */
  certificate: Certificate;
  /** Wraps a client's TLS connection in a socket that carries the decrypted data. */
  decrypt(socket: Socket): Socket;
}

/** @param hosts the host names that the certificate covers, in addition to the loopback address */
export function terminateTls(hosts: readonly string[] = []): TlsTermination {
  const { key, cert } = makeCertificate(hosts);
  const secureContext = createSecureContext({ key, cert });
  return {
    ca: cert,
    certificate: { key, cert },
    decrypt(socket) {
      const secure = new TLSSocket(socket, { isServer: true, secureContext });
      // Only the TCP socket can send a reset.
      secure.resetAndDestroy = () => {
        if (!socket.destroyed) socket.resetAndDestroy();
        return secure;
      };
      // Outside of a tls.Server, a failed handshake leaves the connection open.
      secure.on("_tlsError", () => secure.destroy(new Error("TLS has failed")));
      return secure;
    },
  };
}
