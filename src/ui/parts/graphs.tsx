import type { JSX } from "preact";
import { usePolled } from "../api";
import type { Usage, UsageStep } from "../model";
import { Empty, Message, Section } from "./basics";

const SPAN_SECONDS = 600;
const USAGE_MILLISECONDS = 5000;

interface Measure {
    title: string;
    /** The least top of its axis, so that an idle guest has a flat line. */
    least: number;
    text: (value: number) => string;
    lines: Record<string, (step: UsageStep) => number | undefined>;
}

const number = (value: number): string => value.toLocaleString("en", { maximumSignificantDigits: value < 1 ? 2 : 3 });

const byOperation = (field: "operationsPerSecond" | "latencySeconds"): Measure["lines"] =>
    Object.fromEntries(["read", "write", "flush"].map((name) => [name, (step: UsageStep) => step[field]?.[name]]));

const OF_VOLUME: Measure[] = [
    { title: "Operations per second", least: 10, text: number, lines: byOperation("operationsPerSecond") },
    { title: "Mean latency", least: 0.001, text: (value) => `${number(1000 * value)} ms`, lines: byOperation("latencySeconds") },
];

const OF_VM: Measure[] = [{ title: "Busy processors", least: 1, text: number, lines: { busy: (step) => step.processors } }, ...OF_VOLUME];

export function Graphs({ name, id }: { name: "usage" | "vm-usage"; id: string }): JSX.Element {
    const { value: usage, error } = usePolled<Usage>(name, id, USAGE_MILLISECONDS);
    return (
        <Section title="Last 10 minutes">
            {error || !usage?.steps ? (
                <Empty>{error ? <Message text={error} /> : usage ? "Nothing has been measured on its present node." : "Loading…"}</Empty>
            ) : (
                <div class="graphs">
                    {(name === "usage" ? OF_VOLUME : OF_VM).map((measure) => (
                        <Graph key={measure.title} measure={measure} usage={usage} />
                    ))}
                </div>
            )}
        </Section>
    );
}

function Graph({ measure, usage: { steps = [], stepSeconds = 0 } }: { measure: Measure; usage: Usage }): JSX.Element {
    const lines = Object.entries(measure.lines);
    const top = roundedUp(Math.max(measure.least, ...lines.flatMap(([, read]) => steps.map((step) => read(step) ?? 0))));
    const latest = steps.findLast((step) => (step.ageSeconds ?? 0) < 2 * stepSeconds) ?? {};
    const pathOf = (read: Measure["lines"][string]): string => {
        const known = steps.flatMap((step) => (read(step) === undefined ? [] : [{ age: step.ageSeconds ?? 0, value: read(step) ?? 0 }]));
        const follows = (index: number): boolean => (known[index - 1]?.age ?? Infinity) - (known[index]?.age ?? 0) < 1.5 * stepSeconds;
        return known.map(({ age, value }, index) => `${follows(index) ? "L" : "M"}${-age} ${100 - (100 * value) / top}h0`).join("");
    };
    return (
        <figure class="card graph" aria-label={measure.title}>
            <figcaption>
                <b>{measure.title}</b>
                <span class="muted">0 to {measure.text(top)}</span>
            </figcaption>
            <svg viewBox={`${-SPAN_SECONDS} 0 ${SPAN_SECONDS} 100`} preserveAspectRatio="none" aria-hidden="true">
                <path class="grid" d={`M0 0h${-SPAN_SECONDS}M0 50h${-SPAN_SECONDS}M0 100h${-SPAN_SECONDS}`} />
                {lines.map(([line, read]) => (
                    <path key={line} class={line} d={pathOf(read)} />
                ))}
            </svg>
            <p>
                <span class="muted">Now:</span>
                {lines.map(([line, read]) => (
                    <span key={line} class={`dot ${line}`}>
                        {line} {read(latest) === undefined ? "–" : measure.text(read(latest) ?? 0)}
                    </span>
                ))}
            </p>
        </figure>
    );
}

/** To 1, 2 or 5 times a power of ten. */
function roundedUp(value: number): number {
    const power = 10 ** Math.floor(Math.log10(value));
    return power * ([1, 2, 5].find((factor) => factor * power >= value) ?? 10);
}
