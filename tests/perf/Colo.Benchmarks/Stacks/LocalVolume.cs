using System.Text.Json.Nodes;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Stacks;

/// <summary>One of several volumes of `coloctl local`.</summary>
internal sealed record LocalVolume(ColoLocal Local, string Name, NbdTarget Target) : INbdStack
{
    public IReadOnlyList<int> ServerPids => [];

    /// <summary>Creates or changes it.</summary>
    /// <param name="spec">The fields of the spec, in YAML's flow style.</param>
    public static async Task<LocalVolume> ApplyAsync(ColoLocal local, string name, string spec)
    {
        await local.ApplyAsync($"{{apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume, metadata: {{name: {name}}}, spec: {{{spec}}}}}");
        string uri = (string)JsonNode.Parse(await local.CtlAsync("status", name, "-o", "json"))!["status"]!["endpoint"]!["uri"]!;
        return new(local, name, new(uri.Split("socket=")[1], Export: ""));
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;
}
