using Colo.Cli.Nodes;

namespace Colo.Cli.Ui;

/// <summary>A cluster, or a local installation. Each method throws a <see cref="CommandException"/> with a message for the user.</summary>
internal interface IUiSource
{
    /// <summary>The cause and the remedy if a reading does not end.</summary>
    string Silence { get; }

    Task<Overview> ReadAsync(CancellationToken token);

    Task<LossSummary> WithoutAsync(string node, CancellationToken token);
}
