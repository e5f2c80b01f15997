import type { VNode } from "preact";
import { printable } from "../../base/index.ts";
import type { ArchiveStatus, ServerStatus } from "../../browser/index.ts";
import {
  Badge,
  Card,
  formatAge,
  formatBytes,
  formatCount,
  None,
  sentence,
  Skeleton,
  type Tone,
} from "../kit/index.ts";

export function Disk({ status }: { readonly status: ServerStatus | undefined }): VNode {
  const { logBytes = 0, freeBytes = 0, reserveBytes = 0 } = status?.disk ?? {};
  const parts = [
    { name: "used", title: "Log", bytes: logBytes },
    { name: "free", title: "Available", bytes: Math.max(0, freeBytes - reserveBytes) },
    { name: "reserved", title: "Reserve", bytes: Math.min(freeBytes, reserveBytes) },
  ];
  const allBytes = Math.max(1, logBytes + freeBytes);
  return (
    <Card
      title="Disk"
      actions={status && <span class="faint figures">on {printable(status.server)}</span>}
    >
      <div class="card-body">
        <div class="meter">
          {parts.map(({ name, bytes }) => (
            <span key={name} class={name} style={{ width: `${(100 * bytes) / allBytes}%` }} />
          ))}
        </div>
        <dl class="facts">
          {parts.map(({ name, title, bytes }) => (
            <div key={name}>
              <dt>
                <i class={name} />
                {title}
              </dt>
              <dd>{status ? formatBytes(bytes) : <Skeleton />}</dd>
            </div>
          ))}
        </dl>
      </div>
    </Card>
  );
}

const STATES: Readonly<Record<ArchiveStatus["state"], readonly [string, Tone | undefined]>> = {
  standby: ["Standby", undefined],
  archiving: ["Archiving", "good"],
  retrying: ["Retrying", "warning"],
  stopped: ["Stopped", "danger"],
};

export function Archive({ archive }: { readonly archive: ArchiveStatus }): VNode {
  const { location, state, archivedIndex, lagMs, problem } = archive;
  const [text, tone] = STATES[state];
  return (
    <Card
      title="Archive"
      actions={
        <Badge tone={tone} dot>
          {text}
        </Badge>
      }
    >
      <div class="card-body">
        <dl class="facts">
          <div>
            <dt>Lag</dt>
            <dd>{lagMs === null ? <None /> : lagMs === 0 ? "None" : formatAge(lagMs)}</dd>
          </div>
          <div>
            <dt>Archived index</dt>
            <dd>{formatCount(archivedIndex)}</dd>
          </div>
          <div>
            <dt>Location</dt>
            <dd class="mono" title={printable(location)}>
              {printable(location)}
            </dd>
          </div>
        </dl>
        {problem !== null && <p class="hint problem">{sentence(problem)}</p>}
      </div>
    </Card>
  );
}
