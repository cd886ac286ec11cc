using System.CommandLine;
using Colo.Cli.Output;

namespace Colo.Cli.Installation.Cluster;

/// <summary>The root command has these options too, so that `kubectl colo -n vms status` works.</summary>
internal static class ClusterOptions
{
    public static readonly Option<string?> Kubeconfig = new("--kubeconfig")
    {
        Description = "Kubeconfig file (default: $KUBECONFIG, then ~/.kube/config)",
        HelpName = "FILE",
    };

    public static readonly Option<string?> Context = new("--context")
    {
        Description = "Kubeconfig context (default: the current context)",
        HelpName = "NAME",
    };

    public static readonly Option<string?> Namespace = new("--namespace", "-n")
    {
        Description = "Namespace (default: the context's; doctor, report and standby search all)",
        HelpName = "NS",
    };

    public static readonly Option<bool> AllNamespaces = new("--all-namespaces", "-A") { Description = "Look in all namespaces" };

    public static IReadOnlyList<Option> Everywhere { get; } = [Kubeconfig, Context, Namespace, WaitOptions.Timeout];

    public static Command OnCluster(this Command command)
    {
        foreach (Option option in Everywhere)
        {
            command.Options.Add(option);
        }

        command.Validators.Add(result =>
        {
            // A name becomes a segment of a URL's path. The arguments of ssh are no names.
            foreach (Argument argument in command.Arguments.Where(_ => command.Name != "ssh"))
            {
                if (result.GetResult(argument)?.Tokens.FirstOrDefault(t => t.Value.Split('/')[^1] is "" or "." or "..") is { } name)
                {
                    result.AddError($"{argument.Name}: '{name.Value}' is not a name");
                }
            }
        });
        if (command.Options.Contains(AllNamespaces))
        {
            command.Refuse(
                result => result.IsOn(AllNamespaces) && result.GetResult(Namespace) is not null,
                "--namespace and --all-namespaces exclude each other");
        }

        return command;
    }

    /// <summary>The options with which another command reaches the same cluster.</summary>
    /// <param name="context">Null means the one that the user has given, if any.</param>
    public static string[] SameCluster(this ParseResult parsed, string? context = null) =>
    [
        .. parsed.GetValue(Kubeconfig) is { } file ? [$"--kubeconfig={file}"] : (string[])[],
        .. (context ?? parsed.GetValue(Context)) is { } name ? [$"--context={name}"] : (string[])[],
    ];

    public static ClusterConnection Connect(this ParseResult parsed, TimeSpan readTimeout) =>
        ClusterConnection.Open(parsed.GetValue(Kubeconfig), parsed.GetValue(Context), parsed.GetValue(Namespace), readTimeout);
}
