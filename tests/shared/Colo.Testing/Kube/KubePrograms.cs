using Colo.Testing.Local;

namespace Colo.Testing.Kube;

/// <summary>
/// The Kubernetes programs of eng/kube.sh. The first call on a new machine installs them, so `make test` runs the script in advance.
/// If the machine has no way to get them, each test that needs one is skipped.
/// </summary>
public static class KubePrograms
{
    /// <summary>The exit status of eng/kube.sh if it has neither the programs nor micromamba.</summary>
    private const int UnavailableExitCode = 3;

    private static readonly TimeSpan InstallTimeout = TimeSpan.FromMinutes(20);

    private static readonly Lazy<Task<ToolResult>> Script =
        new(() => Tool.RunAsync(Path.Combine(Built.Repository, "eng", "kube.sh"), [], InstallTimeout));

    /// <summary>xunit fails all tests of a fixture that throws. So a fixture checks this, and throws <see cref="Skip"/> on use.</summary>
    public static async Task<bool> AreAvailableAsync() => (await Script.Value).ExitCode != UnavailableExitCode;

    /// <summary>kube-apiserver, kube-controller-manager, etcd, kubectl, helm.</summary>
    /// <exception cref="InvalidOperationException">The script failed.</exception>
    /// <exception cref="FileNotFoundException">The script does not provide this program.</exception>
    public static async Task<string> PathOfAsync(string program)
    {
        string path = await AreAvailableAsync() ? Path.Combine((await Script.Value).EnsureSuccess().Trim(), program) : throw Skip();
        return File.Exists(path) ? path : throw new FileNotFoundException($"eng/kube.sh does not provide {program}", path);
    }

    /// <summary>A test that ends with this exception counts as skipped.</summary>
    public static Exception Skip() =>
        new NotSupportedException(Xunit.v3.DynamicSkipToken.Value + "needs Kubernetes: install micromamba, or set KUBEBUILDER_ASSETS");
}
