import type { JSX } from "preact";
import { usePolled } from "../api";
import { count } from "../format";
import type { Tone } from "../health";
import type { Loss, LossItem, Node } from "../model";
import { Badge, Empty, Message, Table } from "../parts/basics";

/** Each forecast reads all volumes. */
const LOSS_MILLISECONDS = 15000;

const OUTCOMES: Record<LossItem["outcome"], [string, Tone]> = {
    Stops: ["Stops", "bad"],
    Reboots: ["Boots again", "warn"],
    RollsBack: ["Returns to its checkpoint", "warn"],
    FailsOver: ["Fails over", "good"],
    Continues: ["Continues", "good"],
};

export function LossPage({ node }: { node: Node }): JSX.Element {
    const { value: loss, error } = usePolled<Loss>("loss", node.name, LOSS_MILLISECONDS);
    return (
        <>
            <div class="heading">
                <h1>{node.online ? `What if ${node.name} dies?` : `What if ${node.name} stays away?`}</h1>
            </div>
            {loss && !error ? <Forecast loss={loss} /> : <Empty>{error ? <Message text={error} /> : "Loading…"}</Empty>}
        </>
    );
}

function Forecast({ loss }: { loss: Loss }): JSX.Element {
    if (loss.items.length === 0) return <Empty>No volume has a copy there.</Empty>;
    const stopping = loss.items.filter((item) => item.outcome === "Stops").length;
    const rebooting = loss.items.filter((item) => item.outcome === "Reboots").length;
    const alone = loss.items.filter((item) => item.noRebuild).length;
    return (
        <>
            <div class={`card verdict ${stopping ? "bad" : "good"}`}>
                <h2>{stopping ? `${stopping} of ${loss.items.length} would stop` : "Nothing would stop"}</h2>
                {loss.controlPlaneStops && <p>The control plane would stop, because {loss.controlPlaneStops}.</p>}
                {rebooting > 0 && <p>{count(rebooting, "VM")} would boot again on another node.</p>}
                {alone > 0 && <p>{count(alone, "volume")} would have one copy until the node returns.</p>}
            </div>
            <Table
                rows={loss.items}
                keyOf={(item) => `${item.namespace}/${item.name}`}
                columns={{
                    Name: (item) => item.name,
                    Namespace: (item) => item.namespace,
                    Outcome: (item) => <Badge text={OUTCOMES[item.outcome][0]} tone={OUTCOMES[item.outcome][1]} />,
                    "Runs on": (item) => item.runsOn ?? "–",
                    "Rebuilt on": (item) => item.rebuiltOn ?? "–",
                    Obstacle: (item) => <Message text={item.reason ?? item.noRebuild ?? ""} />,
                }}
            />
        </>
    );
}
