using System.CommandLine;
using System.CommandLine.Completions;
using Colo.Cli.Output;

namespace Colo.Cli.Installation.Cluster;

internal static class VolumeNames
{
    /// <summary>Short, because the user waits at the prompt. --timeout overrides it.</summary>
    private static readonly TimeSpan DefaultTimeout = TimeSpan.FromSeconds(2);

    public static IEnumerable<CompletionItem> Complete(CompletionContext context)
    {
        if (context is not TextCompletionContext)
        {
            // Help output also requests completions, and must not wait for a cluster.
            return [];
        }

        try
        {
            TimeSpan timeout = context.ParseResult.GetValue(WaitOptions.Timeout) is { } given ? given : DefaultTimeout;
            using ClusterConnection cluster = context.ParseResult.Connect(timeout);
            using CancellationTokenSource limit = new(timeout);
            string? @namespace = context.ParseResult.GetValue(ClusterOptions.AllNamespaces) ? null : cluster.Namespace;
            return [.. new VolumeClient(cluster).ListAsync(@namespace, limit.Token).GetAwaiter().GetResult()
                .Select(v => new CompletionItem(v.Name))];
        }
        catch (Exception e) when (e is CommandException or OperationCanceledException or InvalidOperationException)
        {
            // GetValue throws InvalidOperationException if a typed option is malformed.
            return [];
        }
    }
}
