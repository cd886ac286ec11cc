using System.CommandLine;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;

namespace Colo.Cli.Installation;

internal delegate Task<int> CommandAction(IInstallation installation, ParseResult parsed, CancellationToken token);

internal delegate Task<int> ClusterAction(ClusterConnection cluster, ParseResult parsed, CancellationToken token);

/// <summary>Turns one definition of a command into the command for a cluster, or the one below `local`.</summary>
internal sealed class Mode
{
    /// <summary>With a shorter --timeout, a command still reads its local resource and submits its request.</summary>
    private static readonly TimeSpan ShortestLocalCall = TimeSpan.FromSeconds(5);

    private Mode()
    {
    }

    public static Mode Cluster { get; } = new();

    public static Mode Local { get; } = new();

    public bool IsLocal => this == Local;

    /// <summary>The words before a command's name, for messages.</summary>
    public string Command => IsLocal ? $"{CalledAs.Command} local" : CalledAs.Command;

    /// <summary>Like <see cref="Reading"/>, for a command that only a cluster has.</summary>
    public static Command ClusterReading(Command command, ClusterAction action) =>
        Cluster.Reading(command, (cluster, parsed, token) => action((ClusterConnection)cluster, parsed, token));

    public static Command ClusterRequest(Command command, ClusterAction action) =>
        Cluster.Request(command, (cluster, parsed, token) => action((ClusterConnection)cluster, parsed, token));

    /// <summary>The argument for the resource on which a command acts.</summary>
    public Argument<string?> Name(string name, string description) => new(name)
    {
        Description = IsLocal ? $"{description} (optional if there is only one)" : description,
        Arity = IsLocal ? ArgumentArity.ZeroOrOne : ArgumentArity.ExactlyOne,
    };

    /// <param name="ifOmitted">Makes the argument optional, and names its default.</param>
    public Argument<string?> Volume(string? ifOmitted = null)
    {
        string description = IsLocal ? "The volume" : "The volume or its claim";
        Argument<string?> volume = ifOmitted is null
            ? Name("volume", description)
            : new("volume") { Description = $"{description} (default: {ifOmitted})", Arity = ArgumentArity.ZeroOrOne };
        volume.HelpName = "volume";
        volume.CompletionSources.AddRange(IsLocal ? [] : [VolumeNames.Complete]);
        return volume;
    }

    public Command OnlyOnCluster(Command command, Option option)
    {
        if (!IsLocal)
        {
            command.Add(option);
        }

        return command;
    }

    /// <summary>Completes a command whose --timeout limits each read.</summary>
    public Command Reading(Command command, CommandAction action) => Complete(command, action, WaitOptions.TimeoutOfReading);

    /// <summary>Completes a command whose --timeout limits its wait for a result.</summary>
    public Command Request(Command command, CommandAction action) =>
        Complete(command, action, parsed => IsLocal ? parsed.TimeoutOfReading() : WaitOptions.ReadTimeout);

    private Command Complete(Command command, CommandAction action, Func<ParseResult, TimeSpan> readTimeout)
    {
        command.SetAction(async (parsed, token) =>
        {
            TimeSpan timeout = readTimeout(parsed);
            using IInstallation installation = IsLocal
                ? new LocalInstallation(parsed.Layout(), timeout > ShortestLocalCall ? timeout : ShortestLocalCall)
                : parsed.Connect(timeout);
            return await action(installation, parsed, token);
        });
        if (!IsLocal)
        {
            return command.OnCluster();
        }

        command.Options.Remove(ClusterOptions.AllNamespaces);
        command.Options.Add(WaitOptions.Timeout);
        return command;
    }
}
