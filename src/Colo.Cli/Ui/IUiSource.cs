using Colo.Cli.Nodes;

namespace Colo.Cli.Ui;

/// <summary>A cluster, or a local installation. Each method throws a <see cref="CommandException"/> with a message for the user.</summary>
internal interface IUiSource
{
    Task<Overview> ReadAsync(CancellationToken token);

    Task<LossSummary> WithoutAsync(string node, CancellationToken token);
}
