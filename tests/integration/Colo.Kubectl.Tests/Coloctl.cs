using Colo.Cli;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.KubectlTests;

/// <summary>Runs coloctl as one user in one namespace, directly or as a kubectl plugin.</summary>
internal sealed class Coloctl(string kubeconfig, string @namespace)
{
    /// <summary>
    /// Runs from its own output folder. The copy beside the operator lacks libraries that the operator's framework provides.
    /// </summary>
    public static readonly string Program = Built.Program("Colo.Cli", "coloctl");

    public string Namespace => @namespace;

    public string CommandLine(string arguments) => $"{Program} {arguments} --kubeconfig {kubeconfig} -n {@namespace}";

    /// <summary>Runs in the test's process. The other methods start a process.</summary>
    public Task<ToolResult> RunAsync(params string[] arguments) =>
        InProcess.RunAsync(Program, ColoctlCommand.RunAsync, Complete(arguments));

    public async Task<ToolResult> RunWithAsync(Dictionary<string, string> environment, params string[] arguments)
    {
        await using RunningTool tool = Start(environment, arguments);
        return await tool.WaitAsync();
    }

    public RunningTool Start(Dictionary<string, string> environment, params string[] arguments)
    {
        RunningTool tool = RunningTool.Start(Program, Complete(arguments), environment);
        tool.Process.StandardInput.Close();
        return tool;
    }

    /// <summary>`kubectl colo ...`, with the plugin found in PATH.</summary>
    public async Task<ToolResult> ByKubectlAsync(params string[] arguments)
    {
        string output = Path.GetDirectoryName(Built.Program("Colo.Cli", "kubectl-colo"))!;
        Dictionary<string, string> environment = new(StringComparer.Ordinal)
        {
            ["PATH"] = output + ":" + Environment.GetEnvironmentVariable("PATH"),
            ["KUBECONFIG"] = kubeconfig,
        };
        await using RunningTool tool = RunningTool.Start(await KubePrograms.PathOfAsync("kubectl"), arguments, environment);
        tool.Process.StandardInput.Close();
        return await tool.WaitAsync();
    }

    /// <summary>Omits -n if <paramref name="arguments"/> select the namespaces.</summary>
    private string[] Complete(string[] arguments)
    {
        string[] inNamespace = arguments.Any(a => a is "-A" or "-n") ? [] : ["-n", @namespace];
        return [.. arguments, "--kubeconfig", kubeconfig, .. inNamespace];
    }
}
