import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import { type KafkaListener, parseAddress } from "#agent";
import { describeValue, formatAddress, misconfigured } from "#base";

const ALL_IPV4 = "0.0.0.0";

/** Where the Kafka port listens, and what it advertises, for the option `host`. */
export function kafkaListenerOf(
  given: string,
  interfaces: ReturnType<typeof networkInterfaces> = networkInterfaces(),
): KafkaListener {
  const host = typeof given === "string" ? parseAddress(formatAddress(given, 1))?.host : undefined;
  if (host === undefined || (host.includes(":") && isIP(host) === 0)) {
    throw misconfigured(
      `"host" must be a host name or an IP address without a port, not ${describeValue(given)}`,
    );
  }
  if (host !== ALL_IPV4 && host !== "::") {
    // For a host name, listen on all interfaces: a name such as host.docker.internal resolves differently inside and
    // outside a container.
    const isOneAddress = isIP(host) !== 0 || host === "localhost";
    return { host: isOneAddress ? host : ALL_IPV4, advertisedHost: host };
  }
  const own = Object.values(interfaces)
    .flatMap((addresses) => addresses ?? [])
    .find(({ family, internal, address }) => {
      return family === "IPv4" && !internal && !address.startsWith("169.254.");
    });
  if (own === undefined) {
    throw misconfigured(
      `"host" is ${host}, but this machine has no IPv4 address besides loopback: ` +
        "set it to the name or address at which the container reaches this machine",
    );
  }
  return { host, advertisedHost: own.address };
}
