import { connect } from "node:tls";
import * as limits from "../limits.ts";
import type { HostPort } from "./addresses.ts";

/**
 * Whether a server that closed a plaintext connection without a reason requires TLS. It makes one
 * handshake and sends no data, so the certificate is not verified. Never rejects.
 */
export function requiresTls({ host, port }: HostPort, signal: AbortSignal): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, rejectUnauthorized: false, ALPNProtocols: ["h2"] });
    const end = (answer: boolean): void => {
      clearTimeout(timer);
      signal.removeEventListener("abort", stop);
      socket.destroy();
      resolve(answer);
    };
    const stop = (): void => end(false);
    const timer = setTimeout(stop, limits.tlsProbeTimeoutMs);
    signal.addEventListener("abort", stop);
    socket.once("secureConnect", () => end(true));
    // A TLS alert also shows that the server uses TLS.
    socket.on("error", ({ code = "" }: NodeJS.ErrnoException) =>
      end(/^ERR_SSL_.*ALERT/.test(code)),
    );
    socket.once("close", stop);
    if (signal.aborted) stop();
  });
}
