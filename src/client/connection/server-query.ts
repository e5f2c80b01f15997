import { Metadata, status as STATUS } from "@grpc/grpc-js";
import {
  decodeGetServersResponse,
  encodeGetServersRequest,
  fromServiceError,
  LOG_METHODS,
  type ServerListings,
} from "../../api/index.ts";
import { ProglogError } from "../../base/index.ts";
import * as limits from "../limits.ts";
import type { ServerConnection } from "./server-connection.ts";

const { path } = LOG_METHODS.GetServers;
/**
 * A gRPC frame begins with a byte for compression, which this client never requests, and a length
 * of four bytes.
 */
const FRAME_HEAD_BYTES = 5;

/**
 * Calls `GetServers` on an existing connection with that connection's credentials. It uses the
 * subchannel directly, because the channel needs the result of this call to choose a server.
 */
export async function queryServers({
  address,
  subchannel,
}: ServerConnection): Promise<ServerListings> {
  const callCredentials = await subchannel
    .getCallCredentials()
    .generateMetadata({ method_name: path, service_url: `https://${address}/log.v1.Log` });
  const metadata = new Metadata();
  metadata.merge(callCredentials);
  return new Promise((resolve, reject) => {
    let body: Buffer | undefined;
    // Must run in the same turn as the check that the connection is open: `createCall` throws
    // otherwise.
    const call = subchannel.getRealSubchannel().createCall(
      metadata,
      address,
      path,
      {
        onReceiveMetadata: () => undefined,
        onReceiveMessage: (frame: Buffer) => {
          body = frame.subarray(FRAME_HEAD_BYTES);
        },
        onReceiveStatus: (status) => {
          clearTimeout(timer);
          if (status.code !== STATUS.OK || body === undefined) reject(fromServiceError(status));
          else settle(() => decodeGetServersResponse(body as Buffer), resolve, reject);
        },
      },
      0,
    );
    const timer = setTimeout(() => {
      const message = `${address} has not answered GetServers within ${limits.serversTimeoutMs} ms`;
      reject(new ProglogError("DEADLINE_EXCEEDED", message));
      call.cancelWithStatus(STATUS.CANCELLED, message);
    }, limits.serversTimeoutMs);
    timer.unref();
    const request = encodeGetServersRequest();
    const frame = Buffer.alloc(FRAME_HEAD_BYTES + request.length);
    frame.writeUInt32BE(request.length, 1);
    frame.set(request, FRAME_HEAD_BYTES);
    call.startRead();
    call.sendMessageWithContext({}, frame);
    call.halfClose();
  });
}

function settle<T>(make: () => T, resolve: (value: T) => void, reject: (error: Error) => void) {
  try {
    resolve(make());
  } catch (error) {
    reject(ProglogError.from(error));
  }
}
