import { connect } from "node:tls";
import * as limits from "../limits.ts";
import { onAbort } from "#base";
import type { HostPort } from "./addresses.ts";

/**
 * Whether a server that closed a plaintext connection without a reason requires TLS. It makes one
 * handshake and sends no data, so the certificate is not verified. Never rejects.
 */
export function requiresTls({ host, port }: HostPort, signal: AbortSignal): Promise<boolean> {
  if (signal.aborted) return Promise.resolve(false);
  return new Promise((resolve) => {
    const socket = connect({ host, port, rejectUnauthorized: false, ALPNProtocols: ["h2"] });
    const end = (answer: boolean): void => {
      clearTimeout(timer);
      release();
      socket.destroy();
      resolve(answer);
    };
    const stop = (): void => end(false);
    const timer = setTimeout(stop, limits.tlsProbeTimeoutMs);
    const release = onAbort(signal, stop);
    socket.once("secureConnect", () => end(true));
    // A TLS alert also shows that the server uses TLS.
    socket.on("error", ({ code = "" }: NodeJS.ErrnoException) =>
      end(/^ERR_SSL_.*ALERT/.test(code)),
    );
    socket.once("close", stop);
  });
}
