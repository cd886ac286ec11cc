using Colo.Cli.Nodes;
using Colo.Contracts;

namespace Colo.Cli.Ui;

/// <summary>A cluster, or a local installation. Each method throws a <see cref="CommandException"/> with a message for the user.</summary>
internal interface IUiSource
{
    /// <summary>The cause and the remedy if a reading does not end.</summary>
    string TimeoutMessage { get; }

    Task<Overview> ReadAsync(CancellationToken token);

    Task<LossSummary> WithoutAsync(string node, CancellationToken token);

    /// <param name="plural">That of volumes or of VMs.</param>
    /// <param name="node">The subject's primary.</param>
    /// <returns>The JSON of a <see cref="Usage"/>.</returns>
    Task<string> ReadUsageAsync(string plural, ObjectMetadata subject, string node, CancellationToken token);
}
