using Colo.Testing.Local;

namespace Colo.Testing.Kube;

/// <summary>
/// The Kubernetes programs of eng/kube.sh and eng/crdserver. The first call on a new machine installs or compiles them, so `make test` runs
/// the scripts in advance.
/// </summary>
public static class KubePrograms
{
    /// <summary>Above a cold build on a busy two-core machine; the script itself says what it is doing.</summary>
    private static readonly TimeSpan BuildTimeout = TimeSpan.FromMinutes(40);

    private static readonly Lazy<Task<string>> Folder = new(() => RunScriptAsync("kube.sh"));
    private static readonly Lazy<Task<string>> CustomResourceServer = new(() => RunScriptAsync("crdserver", "build.sh"));

    /// <summary>kube-apiserver, kube-controller-manager, etcd, kubectl, helm.</summary>
    /// <exception cref="InvalidOperationException">The script failed.</exception>
    /// <exception cref="FileNotFoundException">The script does not provide this program.</exception>
    public static async Task<string> PathOfAsync(string program)
    {
        string path = Path.Combine(await Folder.Value, program);
        return File.Exists(path) ? path : throw new FileNotFoundException($"eng/kube.sh does not provide {program}", path);
    }

    /// <summary>The API server of eng/crdserver.</summary>
    /// <exception cref="InvalidOperationException">The build failed.</exception>
    public static Task<string> CustomResourceServerAsync() => CustomResourceServer.Value;

    private static async Task<string> RunScriptAsync(params string[] path) =>
        (await Tool.RunAsync(Path.Combine([Built.Repository, "eng", .. path]), [], BuildTimeout)).EnsureSuccess().Trim();
}
