/** Decides from a server's settings whether its clients must authenticate. */

/** The settings that decide. An empty string means that one is not set. */
export interface LoginSettings {
  readonly serverTlsCertFile: string;
  readonly serverTlsCaFile: string;
  readonly kafkaUsersFile: string;
  readonly jwtIssuer: string;
  readonly aclPolicyFile: string;
  readonly insecure: boolean;
}

/** Whether clients of HTTP and gRPC have a way to authenticate. All three ways need TLS. */
export function authenticatesClients(settings: LoginSettings): boolean {
  const { serverTlsCertFile, serverTlsCaFile, kafkaUsersFile, jwtIssuer } = settings;
  return (
    serverTlsCertFile !== "" &&
    (serverTlsCaFile !== "" || kafkaUsersFile !== "" || jwtIssuer !== "")
  );
}

/**
 * Whether every port rejects anonymous clients. Without TLS, only Kafka clients can log in, so a users file closes HTTP
 * and gRPC unless `insecure` is set.
 */
export function requiresLogin(settings: LoginSettings): boolean {
  if (authenticatesClients(settings) || settings.aclPolicyFile !== "") return true;
  return settings.kafkaUsersFile !== "" && !settings.insecure;
}
