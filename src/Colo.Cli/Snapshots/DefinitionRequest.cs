using System.CommandLine;
using System.Diagnostics;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

/// <summary>
/// Reads a VM's definition through the snapshot's object, so a restore needs no connection from the API server to the operator.
/// The answer is encrypted, because everyone who may view the object sees it.
/// </summary>
internal static class DefinitionRequest
{
    private const string Annotation = SealedDefinition.RequestAnnotation;

    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(100);

    /// <summary>The definition in a backup is known after its index has been read.</summary>
    private static readonly TimeSpan OpenTimeout = TimeSpan.FromMinutes(10);

    /// <summary>How long another command has to read its answer. After that, its request counts as abandoned.</summary>
    private static readonly TimeSpan Turn = TimeSpan.FromSeconds(3);

    /// <summary>Returns the encoded <see cref="VmDefinition"/>.</summary>
    /// <exception cref="InvalidDataException">The operator cannot read it.</exception>
    public static async Task<string> ReadAsync(SnapshotClient client, SnapshotRow row, ParseResult parsed, CancellationToken token)
    {
        TimeSpan timeout = row.Status.Nodes.Count > 0 ? parsed.TimeoutOfRequest()
            : parsed.GetValue(WaitOptions.Timeout)?.Value ?? OpenTimeout;
        using DefinitionKey key = new();
        string own = key.Public;
        (string? Request, long Since) answered = default;
        for (long start = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(start) < timeout; await Task.Delay(Poll, token))
        {
            SnapshotRow now = new(await client.FindAsync(row.Key, token)
                ?? throw new CommandException(ExitCode.Failed, $"the snapshot {row.Name} was deleted meanwhile"));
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
        }

        throw new CommandException(
            ExitCode.TimedOut,
            $"the operator has not read the VM's definition in {row.Name} within {new Duration(timeout)}. "
            + "Check that it runs, and that it and its CRDs are not older than this command");
    }
}
