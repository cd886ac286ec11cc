using System.Diagnostics;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Installation.Cluster;

/// <summary>
/// Reads a VM's definition through the snapshot's object, so a restore needs no connection from the API server to the operator.
/// The answer is encrypted, because everyone who may view the object sees it.
/// </summary>
internal static class DefinitionRequest
{
    private const string Annotation = SealedDefinition.RequestAnnotation;

    /// <summary>The definition in a backup is known after its index has been read.</summary>
    private static readonly TimeSpan OpenTimeout = TimeSpan.FromMinutes(10);

    /// <summary>How long another command has to read its answer. After that, its request counts as abandoned.</summary>
    private static readonly TimeSpan Turn = TimeSpan.FromSeconds(3);

    public static async Task<string> ReadAsync(SnapshotClient client, SnapshotRow row, TimeSpan? given, CancellationToken token)
    {
        TimeSpan timeout = given ?? (row.Status.Nodes.Count > 0 ? WaitOptions.RequestTimeout : OpenTimeout);
        using DefinitionKey key = new();
        string own = key.Public;
        (string? Request, long Since) answered = default;
        return await client.Cluster.UntilAsync(LookAsync, timeout, token) ?? throw new CommandException(
            ExitCode.TimedOut,
            $"the operator has not read the VM's definition in {row.Name} within {new Duration(timeout)}. Check that it runs");

        async Task<string?> LookAsync()
        {
            SnapshotRow now = new(await client.FindAsync(row.Key, token) ?? throw StatusWaits.Deleted(row));
            (string? request, SealedDefinition? answer) = (now.Annotation(Annotation), now.Status.SealedDefinition);
            if (answer?.Request == own)
            {
                await (request == own ? client.AnnotateAsync(row, [new(Annotation, null!)], token) : Task.CompletedTask);
                return key.Open(answer) ?? throw new InvalidDataException(answer.Message ?? "the operator's answer is damaged");
            }

            answered = answer?.Request == answered.Request ? answered : (answer?.Request, Stopwatch.GetTimestamp());
            if (request is not { Length: > 0 and <= SealedDefinition.MaxRequestLength }
                || (request == answered.Request && Stopwatch.GetElapsedTime(answered.Since) > Turn))
            {
                await client.AnnotateAsync(row, [new(Annotation, own)], token);
            }

            return null;
        }
    }
}
