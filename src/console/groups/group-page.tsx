import "./groups.css";
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { printable } from "#base";
import type { GroupDetails, GroupTopic } from "#clients/browser";
import {
  Badge,
  Button,
  formatCount,
  isMissing,
  Missing,
  Notice,
  PageHeader,
  plural,
  Problem,
  sentence,
  Stat,
} from "../kit/index.ts";
import * as limits from "../limits.ts";
import { useLatest, usePoll } from "../state/poll.ts";
import { groupHref, hrefOf } from "../state/router.ts";
import { withPoint } from "../state/series.ts";
import { log } from "../state/server.ts";
import { type TopicPermissions, usePermissions, useSession } from "../state/session.ts";
import { withControls } from "./advice.ts";
import { GroupCharts, type GroupHistory } from "./group-charts.tsx";
import {
  type Control,
  ControlDialog,
  DeleteGroupDialog,
  pausing,
  ResetDialog,
} from "./group-dialogs.tsx";
import { Members, memberCount, Offsets } from "./group-tables.tsx";
import { JobsCard } from "./jobs-card.tsx";
import { lagTrends } from "./lag-trend.ts";
import { stuckKeysIn } from "./lanes.ts";
import { GroupState, KIND_NAMES } from "./names.tsx";
import { type Rates, ratesOf } from "./rates.ts";

const PARENT = { title: "Groups", href: hrefOf("/groups") };

interface Loaded extends GroupHistory {
  readonly rates: Rates;
}

async function load(
  name: string,
  signal: AbortSignal,
  before: Loaded | undefined,
): Promise<Loaded> {
  const group = await log.describeGroup(name, { signal });
  const rates = ratesOf(group, performance.now(), before?.rates);
  lagTrends.add([group], performance.now());
  const atMs = Date.now();
  return {
    group,
    rates,
    throughput: withPoint(before?.throughput ?? [], { atMs, values: rates.perSecond }),
    lag: withPoint(before?.lag ?? [], { atMs, values: [group.lagRecords] }),
  };
}

/** Empty if the creator is unknown, or differs between the group's topics. */
async function creatorOf(name: string, signal: AbortSignal): Promise<string> {
  const { groups } = await log.groupPage({ prefix: name, limit: 1, signal });
  return groups[0]?.name === name ? groups[0].owner : "";
}

/** A client needs `produce` or `administer` to change a worker group that it has not created. */
function inForeignGroup(
  granted: ReadonlyMap<string, TopicPermissions>,
  consumed: readonly { readonly topic: string }[],
): ReadonlyMap<string, TopicPermissions> {
  const may = new Map(granted);
  for (const { topic } of consumed) {
    const each = granted.get(topic);
    if (each?.produce === false && !each.administer) {
      may.set(topic, { ...each, changeGroups: false });
    }
  }
  return may;
}

export function GroupPage({ name }: { readonly name: string }): VNode {
  const { data, error } = usePoll<Loaded>(name, (signal, before) => load(name, signal, before));
  const [dialog, open] = useState<"reset" | "delete" | Control>();
  const group = data?.group;
  const { topics: consumed = [], partitions = [] } = group ?? {};
  const topics = [...new Set([...consumed, ...partitions].map(({ topic }) => topic))];
  const permissions = usePermissions([...topics, ...consumed.map(({ deadTopic }) => deadTopic)]);
  const creator = usePoll(
    group?.kind === "consumer" ? name : undefined,
    (signal) => creatorOf(name, signal),
    limits.permissionsPollMs,
  ).data;
  const subject = useSession().permissions.data?.subject;
  const granted = useLatest(permissions.data);
  const isOwn = Boolean(creator) && creator === subject;
  const may = granted && (isOwn ? granted : inForeignGroup(granted, consumed));
  const title = printable(name) || "Group";
  if (error !== undefined && isMissing(error)) {
    return (
      <>
        <PageHeader title={title} parent={PARENT} />
        <Missing what="group" error={error} href={PARENT.href} hrefOfSimilar={groupHref} />
      </>
    );
  }
  const changeable = topics.filter((topic) => may?.get(topic)?.changeGroups);
  const mayChangeAll = changeable.length > 0 && changeable.length === topics.length;
  // Kafka groups are changed as a whole, and worker groups topic by topic.
  const mayReset = group?.kind === "consumer" ? changeable.length > 0 : mayChangeAll;
  const badges = group && (
    <>
      <GroupState
        state={group.state}
        isPaused={consumed.some(({ paused }) => paused)}
        isStuck={
          total(group, stuckKeysIn) > 0 || partitions.some(({ problem }) => problem !== null)
        }
        isLagging={lagTrends.isGrowing(group)}
        isBadge
      />
      {group.kind === "kafka" && <Badge>{KIND_NAMES.kafka}</Badge>}
    </>
  );
  const pauseButton = (pauses: boolean): VNode | false => {
    const names = consumed
      .filter(({ topic, paused = false }) => paused !== pauses && changeable.includes(topic))
      .map(({ topic }) => topic);
    return (
      names.length > 0 && (
        <Button icon={pauses ? "pause" : "play"} onClick={() => open(pausing(name, names, pauses))}>
          {pauses ? "Pause" : "Resume"}
        </Button>
      )
    );
  };
  const close = (): void => open(undefined);
  return (
    <>
      <PageHeader title={title} parent={PARENT} badges={badges}>
        {pauseButton(false)}
        {pauseButton(true)}
        {mayReset && (
          <Button icon="rewind" onClick={() => open("reset")}>
            Reset offsets
          </Button>
        )}
        {mayChangeAll && (
          <Button icon="trash" label="Delete group" onClick={() => open("delete")} />
        )}
      </PageHeader>
      <Problem error={error ?? permissions.error} />
      {group && <Notices group={group} />}
      <Figures group={group} topics={topics.length} />
      <GroupCharts {...data} />
      {may && <JobsCard group={name} topics={consumed} may={may} confirm={open} />}
      {group && (may !== undefined || consumed.length === 0) && (
        <>
          <Members group={group} />
          <Offsets group={group} />
        </>
      )}
      {typeof dialog === "object" && <ControlDialog {...dialog} onClose={close} />}
      {group && dialog === "reset" && (
        <ResetDialog group={group} topics={changeable} onClose={close} />
      )}
      {group && dialog === "delete" && <DeleteGroupDialog group={group} onClose={close} />}
    </>
  );
}

function total({ topics }: GroupDetails, of: (topic: GroupTopic) => number): number {
  return topics.reduce((sum, topic) => sum + of(topic), 0);
}

function Figures({
  group,
  topics,
}: {
  readonly group: GroupDetails | undefined;
  readonly topics: number;
}): VNode {
  if (group?.kind !== "consumer") {
    return (
      <dl class="stats">
        <Stat label="Members">{group && formatCount(memberCount(group))}</Stat>
        <Stat label="Topics">{group && formatCount(topics)}</Stat>
        <Stat label="Partitions">{group && formatCount(group.partitions.length)}</Stat>
        <Stat label="Unassigned">
          {group && formatCount(group.partitions.filter(({ member }) => member === null).length)}
        </Stat>
      </dl>
    );
  }
  const stuck = total(group, stuckKeysIn);
  const dead = total(group, ({ deadRecords }) => deadRecords);
  return (
    <dl class="stats">
      <Stat label="Workers">{formatCount(memberCount(group))}</Stat>
      <Stat label="Running">{formatCount(total(group, ({ leasedRecords }) => leasedRecords))}</Stat>
      <Stat label="Postponed">
        {formatCount(total(group, ({ postponedLanes = 0 }) => postponedLanes))}
      </Stat>
      <Stat label="Stuck keys" tone={stuck > 0 ? "warning" : undefined}>
        {formatCount(stuck)}
      </Stat>
      <Stat label="Dead letters" tone={dead > 0 ? "danger" : undefined}>
        {formatCount(dead)}
      </Stat>
    </dl>
  );
}

function Notices({ group }: { readonly group: GroupDetails }): VNode {
  const skipped = total(group, ({ skippedRecords }) => skippedRecords);
  const [blocked, ...others] = group.partitions.filter(({ problem }) => problem !== null);
  const more = others.length > 0 ? ` and ${plural(others.length, "other partition")}` : "";
  return (
    <>
      {group.topics.map(
        ({ topic, waits = [] }) =>
          waits.length > 0 && (
            <Notice key={topic} tone="warning" title={`Records in ${topic} are waiting.`}>
              {waits.map(({ reason, message }) => (
                <span key={reason} class="group-wait">
                  {sentence(withControls(message))}
                </span>
              ))}
            </Notice>
          ),
      )}
      {blocked && (
        <Notice
          tone="danger"
          title={`Workers cannot read partition ${blocked.partition} of ${blocked.topic}${more}.`}
        >
          {sentence(blocked.problem ?? "")}
        </Notice>
      )}
      {skipped > 0 && (
        <Notice tone="warning" title={`The group has missed ${plural(skipped, "record")}.`}>
          Records were deleted before the group had finished them. If retention was the cause, keep
          records longer, or add workers.
        </Notice>
      )}
      {group.omitted > 0 && (
        <Notice tone="accent">
          The group is too large for one response, so the lists below omit{" "}
          {plural(group.omitted, "row")}.
        </Notice>
      )}
    </>
  );
}
