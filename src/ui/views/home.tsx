import type { JSX } from "preact";
import { count } from "../format";
import { faultOfNode, needsAttention, stateOf, type Tone, toneOf, worstFirst } from "../health";
import type { Finding, Overview, Workload } from "../model";
import { Badge, Command, Empty, linkTo, Message, Section } from "../parts/basics";
import { CHECKS, Checks } from "./checks";
import { NodeCards } from "./nodes";

const MAX_LISTED = 8;
const COPIES = "Each volume has all its copies in sync.";
const TIME = /\d\d:\d\d:\d\d/g;

type Verdict = [tone: Tone, headline: string, detail?: string];

interface Problem {
    link: string;
    name: string;
    badge: string;
    tone: Tone;
    message: string;
    next: string;
    others?: number;
}

/** The first screen. With outdated data, it claims nothing. */
export function Home({ overview, isOutdated }: { overview: Overview; isOutdated: boolean }): JSX.Element {
    if (isOutdated) {
        return (
            <div class="card verdict idle">
                <h1 aria-live="polite">The present state is unknown</h1>
            </div>
        );
    }
    const volumes = worstFirst(overview.volumes.filter(needsAttention));
    const vms = worstFirst(overview.vms.filter(needsAttention));
    const nodes = (overview.nodes ?? []).flatMap((node): Problem[] => {
        const [message, badge] = [faultOfNode(node), node.online ? "Fault" : node.state];
        return message ? [{ link: linkTo("nodes", node.name), name: node.name, badge, tone: "bad", message, next: node.next }] : [];
    });
    const risks = grouped([...risksOf("volumes", overview.volumes), ...risksOf("vms", overview.vms)]);
    const [tone, headline, detail] = verdictOf(overview, volumes, vms, nodes.length + risks.length);
    return (
        <>
            <div class={`card verdict ${tone}`}>
                <h1 aria-live="polite">{headline}</h1>
                {detail && <p class="muted">{detail}</p>}
                <div class="tallies">
                    <Tally link="#/volumes" title="Healthy volumes" all={overview.volumes.map(toneOf)} />
                    <Tally link="#/vms" title="Protected VMs" all={overview.vms.map(toneOf)} />
                    <Tally
                        link="#/nodes"
                        title="Working nodes"
                        all={(overview.nodes ?? []).map((one) => (faultOfNode(one) ? "bad" : "good"))}
                    />
                </div>
            </div>
            <Problems title="Nodes" all="#/nodes" problems={nodes} />
            <Problems title="VMs" all="#/vms" problems={vms.map((vm) => problemOf("vms", vm))} />
            <Problems title="Volumes" all="#/volumes" problems={grouped(volumes.map((volume) => problemOf("volumes", volume)))} />
            <Problems title="Risks" all="#/volumes" problems={risks} />
            <Checks findings={overview.findings} />
            {overview.hiddenClaims.length > 0 && (
                <Section title="Claims">
                    <Empty>Only an administrator can read the state of these bound claims: {overview.hiddenClaims.join(", ")}.</Empty>
                </Section>
            )}
            {overview.nodes && overview.nodes.length <= MAX_LISTED && (
                <Section title={overview.namespace ? `Where the copies of ${overview.namespace} are` : "Where the copies are"}>
                    <NodeCards nodes={overview.nodes} volumes={overview.volumes} />
                </Section>
            )}
        </>
    );
}

function verdictOf(overview: Overview, volumes: Workload[], vms: Workload[], otherProblems: number): Verdict {
    const down = volumes.filter((volume) => volume.severity === "Bad" && stateOf(volume) !== "Damaged").length;
    const reduced = volumes.filter((volume) => volume.severity === "Reduced").length;
    const downVms = vms.filter((vm) => vm.isDown).length;
    const others = namesOf(volumes.length - down - reduced, vms.length - downVms);
    if (down + downVms > 0) return ["bad", `${namesOf(down, downVms)} down`, others && `Besides, ${others} not Protected.`];
    const damaged = volumes.filter((volume) => stateOf(volume) === "Damaged").length;
    if (damaged > 0) return ["bad", `${namesOf(damaged, 0)} damaged`, "Some blocks have no good copy, so reads of them fail."];
    if (others) return ["warn", `${others} not Protected`];
    if (reduced > 0) return ["warn", `${namesOf(reduced, 0)} missing a copy`, "A failover is still possible."];
    const faults = titlesOf(overview.findings, "Problem", "Warning");
    const isBad = overview.findings.some((finding) => finding.result === "Problem");
    if (faults) return [isBad ? "bad" : "warn", `${faults} need attention`, overview.volumes.length > 0 ? COPIES : undefined];
    if (otherProblems > 0) return ["warn", `${count(otherProblems, "risk")} to look at`];
    if (overview.hiddenClaims.length > 0) return ["idle", `You may not read the state of ${count(overview.hiddenClaims.length, "claim")}`];
    if (overview.volumes.length === 0)
        return ["idle", overview.namespace ? `There is no volume in ${overview.namespace}` : "There is no volume yet"];
    const unchecked = titlesOf(overview.findings, "NotChecked");
    if (unchecked) return ["idle", "No problem was found, but some checks did not run", `${unchecked} are unchecked.`];
    const single = overview.volumes.filter((volume) => volume.phase === "SingleCopy").length;
    return single
        ? ["good", "Everything is as specified", `${namesOf(single, 0)} specified with a single copy.`]
        : ["good", "Everything is safe", "Each volume has all its copies in sync, and a recent backup."];
}

/** Such as "Backups and schedules". It is empty for none. */
function titlesOf(findings: Finding[], ...results: Finding["result"][]): string {
    const checks = new Set(findings.filter((finding) => results.includes(finding.result)).map((finding) => finding.check));
    const titles = [...checks].map((check) => CHECKS[check] ?? check);
    return new Intl.ListFormat("en").format(titles.map((title, at) => (at ? title.replace(/^./, (first) => first.toLowerCase()) : title)));
}

/** Such as "2 volumes and 1 VM are". It is empty for none. */
function namesOf(volumes: number, vms: number): string {
    const names = [volumes && count(volumes, "volume"), vms && count(vms, "VM")].filter(Boolean).join(" and ");
    return names && `${names} ${volumes + vms === 1 ? "is" : "are"}`;
}

function problemOf(kind: "volumes" | "vms", workload: Workload): Problem {
    const { id, namespace, name, next } = workload;
    const badge = stateOf(workload);
    const message = (badge === "Damaged" && workload.damage) || workload.message;
    return { link: linkTo(kind, id), name: `${namespace}/${name}`, badge, tone: toneOf(workload), message, next };
}

/** The risks of what is not Protected mostly follow from that, and its own page has them. */
function risksOf(kind: "volumes" | "vms", workloads: Workload[]): Problem[] {
    return workloads
        .filter((one) => !needsAttention(one) || one.severity === "Reduced")
        .flatMap((one) => one.warnings.map((message): Problem => ({ ...problemOf(kind, one), badge: "Risk", tone: "warn", message })));
}

/** One cause, such as a dead node, usually applies to many volumes. */
function grouped(problems: Problem[]): Problem[] {
    const causes = new Map<string, Problem>();
    for (const problem of problems) {
        const cause = [problem.badge, problem.message.replace(TIME, "")].join();
        const first = causes.get(cause);
        causes.set(cause, first ? { ...first, others: (first.others ?? 0) + 1 } : problem);
    }
    return [...causes.values()];
}

function Tally({ link, title, all }: { link: string; title: string; all: Tone[] }): JSX.Element | null {
    const share = (tone: Tone): number => all.filter((one) => one === tone).length;
    return all.length === 0 ? null : (
        <a class="tally" href={link}>
            <span>
                {title}: <b>{share("good").toLocaleString("en")}</b> of {all.length.toLocaleString("en")}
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
                            <a href={problem.link}>{problem.name}</a>
                            {problem.others && (
                                <>
                                    {" "}
                                    and <a href={all}>{problem.others.toLocaleString("en")} more</a>
                                </>
                            )}{" "}
                            <Badge text={problem.badge} tone={problem.tone} />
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
