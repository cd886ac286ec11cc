import type { JSX } from "preact";
import { count, size, span } from "../format";
import { isDamaged, toneOf, toneOfCopy } from "../health";
import type { Copy, Snapshot, Volume } from "../model";
import { Heading } from "../parts/actions";
import { Badge, Empty, Section, Table, Time } from "../parts/basics";
import { Graphs } from "../parts/graphs";
import { Events, Missing, useHistory } from "../parts/history";

export function VolumePage({ volume }: { volume: Volume }): JSX.Element {
    const history = useHistory("history", volume.id);
    const snapshots = history.value?.snapshots;
    return (
        <>
            <Heading workload={volume} kind={`${size(volume.sizeBytes)} volume`} />
            <Section title="Copies">
                <div class="copies">
                    {volume.copies.map((copy) => (
                        <CopyCard key={copy.node} copy={copy} pool={volume.pool} />
                    ))}
                </div>
                {volume.resync && (
                    <label class="resync">
                        <progress max={100} value={volume.resync.percent} />
                        Resync: {Math.floor(volume.resync.percent)} %, {size(volume.resync.remainingBytes)} left
                        {volume.resync.finish && `, about ${span(Date.parse(volume.resync.finish) - Date.now())}`}
                    </label>
                )}
            </Section>
            <Graphs name="usage" id={volume.id} />
            <Section title="Snapshots and backups">
                {snapshots ? <Snapshots snapshots={snapshots} /> : <Missing history={history} />}
            </Section>
            <Events history={history} />
        </>
    );
}

function CopyCard({ copy, pool }: { copy: Copy; pool: string }): JSX.Element {
    const tone = toneOfCopy(copy);
    const content = isDamaged(copy) ? "Damaged" : copy.inSync ? "In sync" : "Behind";
    const state = !copy.online ? "Offline" : tone === "bad" ? copy.state : content;
    return (
        <div class={`card copy ${tone}`}>
            <i class={`square ${copy.role}`} />
            <div>
                <b>{copy.role === "None" ? "Next secondary" : copy.role}</b>
                <p class="muted">
                    on {copy.node}, pool {pool}
                </p>
                {copy.checksums && (
                    <p class="muted">
                        Checksums cover {copy.checksums.coveredPercent} %
                        {copy.checksums.repairedBlocks > 0 && `, ${count(copy.checksums.repairedBlocks, "block")} repaired`}
                    </p>
                )}
            </div>
            <Badge text={state} tone={tone} />
        </div>
    );
}

function Snapshots({ snapshots }: { snapshots: Snapshot[] }): JSX.Element {
    if (snapshots.length === 0) return <Empty>It has none.</Empty>;
    const now = Date.now();
    const ageOf = (snapshot: Snapshot): number => (snapshot.time ? Math.max(0, now - Date.parse(snapshot.time)) : 0);
    const newestFirst = snapshots.toSorted((a, b) => ageOf(a) - ageOf(b));
    const oldest = Math.max(1, ...snapshots.map(ageOf));
    return (
        <>
            <div class="card timeline" role="img" aria-label="The snapshots below on a time line">
                <div class="axis">
                    {newestFirst.map((one) => (
                        <i
                            key={one.name}
                            title={one.name}
                            class={one.isBackedUp ? "mark backed" : "mark"}
                            style={{ right: `${(100 * ageOf(one)) / oldest}%` }}
                        />
                    ))}
                </div>
                <p class="muted">
                    <span>{span(oldest)} ago</span>
                    <span>
                        <i class="mark" /> snapshot <i class="mark backed" /> with a backup
                    </span>
                    <span>now</span>
                </p>
            </div>
            <Table
                rows={newestFirst}
                keyOf={(one) => one.name}
                columns={{
                    Name: (one) => one.name,
                    Taken: (one) => (one.time ? <Time time={one.time} /> : "–"),
                    Phase: (one) => <Badge text={one.phase} tone={toneOf(one)} />,
                    Uses: (one) => size(one.usedBytes),
                    Backup: (one) => one.backup ?? "–",
                }}
            />
        </>
    );
}
