import { useEffect, useState } from "preact/hooks";

export const POLL_MILLISECONDS = 1500;

/** Moves the token out of the address, which a screenshot or a copied link would give away. */
export function takeToken(): void {
    const token = /^#token=(\w+)$/.exec(location.hash)?.[1];
    if (token) {
        localStorage.setItem("token", token);
        history.replaceState(null, "", "#/");
    }
}

export async function call<T>(method: "GET" | "POST", name: string, query: Record<string, string>, body?: File): Promise<T> {
    const headers = { Authorization: `Bearer ${localStorage.getItem("token")}` };
    const response = await fetch(`api/${name}?${new URLSearchParams(query)}`, { method, headers, body }).catch(() => {
        throw new Error("the command that serves this page does not answer. Start it again, and open its new address");
    });
    if (!response.ok) {
        throw new Error(await response.text());
    }
    return response.json();
}

export function openSocket(name: "screen" | "console", id: string): WebSocket {
    const query = new URLSearchParams({ id, token: localStorage.getItem("token") ?? "" });
    const socket = new WebSocket(`ws://${location.host}/api/${name}?${query}`);
    socket.binaryType = "arraybuffer";
    return socket;
}

export interface Polled<T> {
    /** The last good answer. It stays after an error. */
    value?: T;
    receivedAt?: number;
    error?: string;
}

/** Repeats a call while the page is visible. */
export function usePolled<T>(name: string, id = "", milliseconds = POLL_MILLISECONDS): Polled<T> {
    const [state, setState] = useState<Polled<T>>({});
    useEffect(() => {
        let isActive = true;
        void (async () => {
            while (isActive) {
                const next: Polled<T> = document.hidden
                    ? {}
                    : await call<T>("GET", name, { id }).then(
                          (value) => ({ value, receivedAt: Date.now(), error: undefined }),
                          (error: Error) => ({ error: error.message }),
                      );
                setState((before) => (isActive ? { ...before, ...next } : before));
                await new Promise((resolve) => setTimeout(resolve, milliseconds));
            }
        })();
        return () => {
            isActive = false;
        };
    }, [name, id, milliseconds]);
    return state;
}
