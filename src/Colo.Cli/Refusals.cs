using System.CommandLine;

namespace Colo.Cli;

/// <summary>The commands that only one mode has. In the other mode, a hidden command of that name gives the reason.</summary>
internal static class Refusals
{
    private const string RunAsPods = "a cluster's agents and operator are pods of the chart colo-operator. Use kubectl or helm";

    /// <summary>The words of each refused command.</summary>
    public static IReadOnlyList<(string Command, string Reason)> All { get; } =
    [
        ("up", "on a cluster, use `kubectl apply`. For this machine, use `coloctl local up`"),
        ("down", "on a cluster, use `site shutdown`. For this machine, use `coloctl local down`"),
        ("agents", "on a cluster, use `nodes`"),
        ("start-agent", RunAsPods),
        ("stop-agent", RunAsPods),
        ("logs", RunAsPods),
        ("control", RunAsPods),
        ("vm up", "on a cluster, use `kubectl apply`"),
        ("vm down", "on a cluster, use `vm stop`"),
        ("vm kill-node", "coloctl kills no node of a cluster. `vm test-failover` kills one VM"),
        ("backup create", "on a cluster, use `snapshot create --backup-target`"),
        ("backup restore", "on a cluster, use `backup import` and `snapshot restore`"),
        ("backup export", "on a cluster, use `backup import` and `snapshot export`"),
        ("local backup import", "`backup restore` and `backup export` read a local backup without an import"),
        ("local backup purge", "delete the backups with restic, or the directory of their repository"),
        ("local nodes", "all nodes are this machine. `agents` shows their processes"),
        ("local evacuate", "there is no third node for the copies. `switchover` moves a primary"),
        ("local site", "use `vm stop` and `down` before you switch this machine off, and `up` afterwards"),
        ("local standby", "only a cluster follows backups. Use `backup restore`"),
        ("local orphans", "a local volume is deleted only with its installation, so it leaves no copy behind"),
        ("local adopt", "it recreates the objects that a cluster has lost. Restore state.json instead"),
        ("local doctor", "it checks a cluster. Use `status` and `logs`"),
        ("local report", "it collects the objects of a cluster. The state and the logs are in --dir"),
        ("local completion", "`coloctl completion` also completes the local commands"),
    ];

    public static void AddTo(Command root)
    {
        foreach ((string path, string reason) in All)
        {
            string[] words = path.Split(' ');
            Command refused = new(words[^1]) { Hidden = true, TreatUnmatchedTokensAsErrors = false };
            refused.SetAction(int (_) => throw new CommandException(ExitCode.Usage, $"`{path}` is not available: {reason}"));
            words[..^1].Aggregate(root, (parent, word) => parent.Subcommands.First(command => command.Name == word)).Add(refused);
        }
    }
}
