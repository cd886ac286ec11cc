import type { JSX } from "preact";
import { count } from "../format";
import { faultOfNode, needsAttention, type Tone, toneOf, worstFirst } from "../health";
import type { Overview, Volume, Workload } from "../model";
import { Badge, Command, Empty, linkTo, Message, Section } from "../parts/basics";
import { NodeCards } from "./nodes";

const MAX_LISTED = 8;

interface Problem {
    link: string;
    name: string;
    badge: string;
    tone: Tone;
    message: string;
    next: string;
}

/** The first screen. With outdated data, it claims nothing. */
export function Home({ overview, isOutdated }: { overview: Overview; isOutdated: boolean }): JSX.Element {
    const volumes = worstFirst(overview.volumes.filter(needsAttention));
    const vms = worstFirst(overview.vms.filter(needsAttention));
    const nodes = (overview.nodes ?? []).flatMap((node): Problem[] => {
        const [message, badge] = [faultOfNode(node), node.online ? "Pool" : node.state];
        return message ? [{ link: linkTo("nodes", node.name), name: node.name, badge, tone: "bad", message, next: node.next }] : [];
    });
    const risks = risksOf(overview.volumes);
    const [tone, headline] = isOutdated
        ? ["idle", "The present state is unknown"]
        : verdictOf(overview, volumes, vms, nodes.length + risks.length);
    return (
        <>
            <div class={`card verdict ${tone}`}>
                <h1 aria-live="polite">{headline}</h1>
                <div class="tallies">
                    <Tally link="#/volumes" title="volumes Protected" all={overview.volumes.map((one) => toneOf(one.phase))} />
                    <Tally link="#/vms" title="VMs Protected" all={overview.vms.map((one) => toneOf(one.phase))} />
                    <Tally
                        link="#/nodes"
                        title="nodes working"
                        all={(overview.nodes ?? []).map((one) => (faultOfNode(one) ? "bad" : "good"))}
                    />
                </div>
            </div>
            <Problems title="Nodes" all="#/nodes" problems={nodes} />
            <Problems title="VMs" all="#/vms" problems={vms.map((vm) => problemOf("vms", vm))} />
            <Problems title="Volumes" all="#/volumes" problems={volumes.map((volume) => problemOf("volumes", volume))} />
            <Problems title="Risks" all="#/volumes" problems={risks} />
            {overview.hiddenClaims.length > 0 && (
                <Section title="Claims">
                    <Empty>
                        {overview.hiddenClaims.join(", ")}: bound. Their volumes are in the operator's namespace, so ask your administrator.
                    </Empty>
                </Section>
            )}
            {overview.nodes && overview.nodes.length <= MAX_LISTED && (
                <Section title="Where the copies are">
                    <NodeCards nodes={overview.nodes} volumes={overview.volumes} />
                </Section>
            )}
        </>
    );
}

function verdictOf(overview: Overview, volumes: Workload[], vms: Workload[], otherProblems: number): [Tone, string] {
    const affected = [...volumes, ...vms];
    if (affected.length > 0) {
        const names = [volumes.length && count(volumes.length, "volume"), vms.length && count(vms.length, "VM")].filter(Boolean);
        const tone = affected.some((one) => toneOf(one.phase) === "bad") ? "bad" : "warn";
        return [tone, `${names.join(" and ")} ${affected.length === 1 ? "is" : "are"} not Protected`];
    }
    if (otherProblems > 0) return ["warn", `${count(otherProblems, "risk")} to look at`];
    if (overview.hiddenClaims.length > 0) return ["idle", `You may not read the state of ${count(overview.hiddenClaims.length, "claim")}`];
    if (overview.volumes.length === 0) return ["idle", "There is no volume yet"];
    const single = overview.volumes.filter((volume) => volume.phase === "SingleCopy").length;
    return ["good", single ? `Everything is safe, except ${count(single, "volume")} with one copy by choice` : "Everything is safe"];
}

function problemOf(kind: "volumes" | "vms", workload: Workload): Problem {
    const { id, namespace, name, phase, message, next } = workload;
    return { link: linkTo(kind, id), name: `${namespace}/${name}`, badge: phase, tone: toneOf(phase), message, next };
}

/** One risk, such as a control plane that would stop, usually applies to many volumes. */
function risksOf(volumes: Volume[]): Problem[] {
    const risks = new Map<string, { first: Volume; others: number }>();
    for (const volume of volumes) {
        for (const warning of volume.warnings) {
            const known = risks.get(warning);
            risks.set(warning, known ? { ...known, others: known.others + 1 } : { first: volume, others: 0 });
        }
    }
    return [...risks].map(([message, { first, others }]) => {
        const problem = problemOf("volumes", first);
        return { ...problem, name: problem.name + (others ? ` and ${others} more` : ""), badge: "Risk", tone: "warn", message };
    });
}

function Tally({ link, title, all }: { link: string; title: string; all: Tone[] }): JSX.Element | null {
    const share = (tone: Tone): number => all.filter((one) => one === tone).length;
    return all.length === 0 ? null : (
        <a class="tally" href={link}>
            <span>
                <b>{share("good").toLocaleString("en")}</b> of {all.length.toLocaleString("en")} {title}
            </span>
            <span class="bar">
                {(["good", "idle", "warn", "bad"] as const).map((tone) => (
                    <i key={tone} class={tone} style={{ flexGrow: share(tone) }} />
                ))}
            </span>
        </a>
    );
}

function Problems({ title, all, problems }: { title: string; all: string; problems: Problem[] }): JSX.Element | null {
    return problems.length === 0 ? null : (
        <Section title={title}>
            <ul class="card problems">
                {problems.slice(0, MAX_LISTED).map((problem) => (
                    <li key={problem.link + problem.message}>
                        <p>
                            <a href={problem.link}>{problem.name}</a> <Badge text={problem.badge} tone={problem.tone} />
                        </p>
                        <p>
                            <Message text={problem.message} />
                        </p>
                        <Command text={problem.next} />
                    </li>
                ))}
                {problems.length > MAX_LISTED && (
                    <li>
                        <a href={all}>and {(problems.length - MAX_LISTED).toLocaleString("en")} more</a>
                    </li>
                )}
            </ul>
        </Section>
    );
}
