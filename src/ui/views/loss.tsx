import type { JSX } from "preact";
import { usePolled } from "../api";
import { count } from "../format";
import type { Tone } from "../health";
import type { Loss, LossItem, Node, Overview } from "../model";
import { Badge, Empty, Message, Table } from "../parts/basics";

/** Each forecast reads all volumes. */
const LOSS_MILLISECONDS = 15000;

const OUTCOMES: Record<LossItem["outcome"], [string, Tone]> = {
    Stops: ["Stops", "bad"],
    Reboots: ["Boots again", "warn"],
    RollsBack: ["Loses recent writes", "warn"],
    FailsOver: ["Fails over", "good"],
    Continues: ["Continues", "good"],
};

export function LossPage({ node, overview, isOutdated }: { node: Node; overview: Overview; isOutdated: boolean }): JSX.Element {
    // A forecast holds only for the state from which it was made, so each change discards it.
    const state = [...(overview.nodes ?? []).map((one) => one.state), ...[...overview.volumes, ...overview.vms].map((one) => one.severity)];
    return (
        <>
            <div class="heading">
                <h1>{node.online ? `What if ${node.name} dies?` : `What if ${node.name} stays away?`}</h1>
            </div>
            {isOutdated ? <Empty>The present state is unknown.</Empty> : <PolledForecast key={state.join()} node={node.name} />}
        </>
    );
}

function PolledForecast({ node }: { node: string }): JSX.Element {
    const { value: loss, error } = usePolled<Loss>("loss", node, LOSS_MILLISECONDS);
    return loss && !error ? <Forecast loss={loss} /> : <Empty>{error ? <Message text={error} /> : "Loading…"}</Empty>;
}

function Forecast({ loss }: { loss: Loss }): JSX.Element {
    const share = (matches: (item: LossItem) => unknown): number => loss.items.filter(matches).length;
    const stopping = share((item) => item.outcome === "Stops");
    const rollingBack = share((item) => item.outcome === "RollsBack");
    const effects: [number, string, string][] = [
        [rollingBack, "volume", "would lose the writes since the last checkpoint"],
        [share((item) => item.outcome === "Reboots"), "VM", "would boot again on another node"],
        [share((item) => item.losesPod), "claim", "would lose a pod, which Kubernetes must start elsewhere"],
        [share((item) => item.noRebuild), "volume", "would have one copy until the node returns"],
    ];
    const [tone, headline] = stopping
        ? ["bad", `${stopping} of the ${loss.items.length} below would stop`]
        : rollingBack
          ? ["warn", "Writes would be lost"]
          : [loss.controlPlaneStops || loss.alsoOffline.length ? "warn" : "good", "No volume would stop"];
    return (
        <>
            <div class={`card verdict ${tone}`}>
                <h2>{headline}</h2>
                {loss.controlPlaneStops && <p>The control plane would stop, because {loss.controlPlaneStops}.</p>}
                {!loss.controlPlaneStops && loss.alsoOffline.length > 0 && (
                    <p>This assumes that the control plane survives. Already offline: {loss.alsoOffline.join(", ")}.</p>
                )}
                {effects.map(([number, noun, effect]) => number > 0 && <p key={effect}>{`${count(number, noun)} ${effect}.`}</p>)}
            </div>
            {loss.items.length > 0 && (
                <Table
                    rows={loss.items}
                    keyOf={(item) => `${item.namespace}/${item.name}`}
                    columns={{
                        Name: (item) => item.name,
                        Namespace: (item) => item.namespace,
                        Outcome: (item) => (
                            <>
                                <Badge text={OUTCOMES[item.outcome][0]} tone={OUTCOMES[item.outcome][1]} />{" "}
                                {item.losesPod && <Badge text="Its pod dies" />}
                            </>
                        ),
                        "Runs on": (item) => item.runsOn ?? <Message text={`Nowhere: ${item.reason}`} />,
                        "Second copy rebuilt on": (item) =>
                            item.rebuiltOn ?? (item.noRebuild ? <Message text={`Nowhere: ${item.noRebuild}`} /> : "–"),
                    }}
                />
            )}
        </>
    );
}
