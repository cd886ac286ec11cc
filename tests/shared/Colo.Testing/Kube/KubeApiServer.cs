using System.Globalization;
using System.Net;
using System.Net.Http.Json;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Nodes;

namespace Colo.Testing.Kube;

/// <summary>
/// A real etcd and kube-apiserver on the loopback, with RBAC. Nothing runs pods, collects garbage or creates service accounts. The server
/// can restart with the same data and port. Disposing it removes everything.
/// </summary>
public sealed class KubeApiServer : IAsyncDisposable
{
    /// <summary>A port that was free a moment ago may be taken by another test's server before ours has it.</summary>
    private const int PortAttempts = 5;

    private readonly TempDirectory directory;
    private readonly bool isLarge;
    private readonly KubeCertificates certificates = new();
    private readonly IPAddress bind;
    private readonly IReadOnlyList<string> extraArguments;
    private readonly Lazy<Task> crd;
    private HttpClient? adminHttp;
    private EtcdServer? etcd;
    private KubeProcess? process;
    private int issued;

    private KubeApiServer(IPAddress bind, IReadOnlyList<string> extraArguments, bool isLarge)
    {
        (directory, this.isLarge) = (new(onTmpfs: !isLarge), isLarge);
        this.bind = bind;
        this.extraArguments = extraArguments;
        AdminKubeconfig = directory.File("admin.kubeconfig");
        Admin = KubectlFor(AdminKubeconfig);
        crd = new(ApplyCrdAsync);
    }

    public Uri Address { get; private set; } = new("https://127.0.0.1");

    /// <summary>PEM of the authority that signed the server's certificate and every user's.</summary>
    public string AuthorityPem => certificates.AuthorityPem;

    /// <summary>Path of a kubeconfig of group system:masters.</summary>
    public string AdminKubeconfig { get; }

    /// <summary>kubectl with <see cref="AdminKubeconfig"/>.</summary>
    public Kubectl Admin { get; }

    /// <summary>Has the administrator's certificate. The server owns it.</summary>
    public HttpClient Http => adminHttp!;

    /// <param name="extraArguments">More arguments of kube-apiserver, such as <c>--watch-cache=false</c>; a later one wins.</param>
    public static Task<KubeApiServer> StartAsync(params IReadOnlyList<string> extraArguments) =>
        StartAsync(IPAddress.Loopback, extraArguments);

    /// <param name="bind">The address to listen on, for example one that other network namespaces can reach.</param>
    /// <param name="extraArguments">As above.</param>
    public static Task<KubeApiServer> StartAsync(IPAddress bind, IReadOnlyList<string> extraArguments) =>
        StartAsync(new KubeApiServer(bind, extraArguments, isLarge: false));

    /// <summary>Holds gigabytes of objects, on the disk and without a watch cache.</summary>
    public static Task<KubeApiServer> StartLargeAsync() =>
        StartAsync(new KubeApiServer(IPAddress.Loopback, ["--watch-cache=false"], isLarge: true));

    private static async Task<KubeApiServer> StartAsync(KubeApiServer server)
    {
        try
        {
            await server.StartFirstAsync();
            return server;
        }
        catch
        {
            await server.DisposeAsync();
            throw;
        }
    }

    /// <summary>Runs these controllers of kube-controller-manager until the result is disposed.</summary>
    public async Task<IAsyncDisposable> StartControllersAsync(params IReadOnlyList<string> controllers) => KubeProcess.Start(
        await KubePrograms.PathOfAsync("kube-controller-manager"),
        ["--kubeconfig=" + AdminKubeconfig, "--controllers=" + string.Join(',', controllers), "--leader-elect=false", "--secure-port=0"]);

    public Kubectl KubectlFor(string kubeconfig) => new(kubeconfig, directory.File("kubectl-cache"));

    /// <summary>A kubeconfig with a client certificate; what it may do is up to RBAC.</summary>
    public async Task<string> KubeconfigForUserAsync(string user, params IReadOnlyList<string> groups)
    {
        string path = NextKubeconfig();
        await KubeconfigFile.WithCertificateAsync(path, Address, AuthorityPem, certificates.IssueClient(user, groups));
        return path;
    }

    /// <summary>Creates a kubeconfig with a token of an existing service account.</summary>
    /// <param name="namespaceName">The account's namespace.</param>
    /// <param name="name">The account's name.</param>
    /// <param name="pod">If set, the token is bound to this existing pod, like a projected token.</param>
    /// <exception cref="HttpRequestException">there is no such service account, or no such pod.</exception>
    public async Task<string> KubeconfigForServiceAccountAsync(string namespaceName, string name, string? pod = null)
    {
        JsonObject request = new()
        {
            ["apiVersion"] = "authentication.k8s.io/v1",
            ["kind"] = "TokenRequest",
            ["spec"] = new JsonObject { ["expirationSeconds"] = 24 * 3600 },
        };
        if (pod is not null)
        {
            request["spec"]!["boundObjectRef"] = new JsonObject { ["apiVersion"] = "v1", ["kind"] = "Pod", ["name"] = pod };
        }

        using HttpResponseMessage answer = await adminHttp!.PostAsJsonAsync(
            new Uri(Address, $"/api/v1/namespaces/{namespaceName}/serviceaccounts/{name}/token"), request);
        answer.EnsureSuccessStatusCode();
        string token = (string)JsonNode.Parse(await answer.Content.ReadAsStringAsync())!["status"]!["token"]!;
        string path = NextKubeconfig();
        await KubeconfigFile.WithTokenAsync(path, Address, AuthorityPem, token);
        return path;
    }

    /// <summary>Sends one request, which is much faster than kubectl.</summary>
    /// <param name="path">From the root: <c>/apis/colo.dev/v1alpha1/...</c>.</param>
    /// <param name="user">The user to impersonate. Null means admin.</param>
    public async Task<KubeAnswer> SendAsync(
        HttpMethod method, string path, JsonNode? body = null, string contentType = "application/json", KubeUser? user = null)
    {
        using HttpRequestMessage request = new(method, new Uri(Address, path));
        user?.Impersonate(request.Headers);
        if (body is not null)
        {
            request.Content = new StringContent(body.ToJsonString(), Encoding.UTF8, contentType);
        }

        using HttpResponseMessage answer = await adminHttp!.SendAsync(request);
        return new(answer.StatusCode, JsonNode.Parse(await answer.Content.ReadAsStringAsync())!);
    }

    /// <summary>Kills the API server if it runs. etcd keeps running.</summary>
    public async Task StopAsync()
    {
        if (process is not null)
        {
            await process.DisposeAsync();
            process = null;
        }
    }

    /// <summary>After <see cref="StopAsync"/>: the same data, port and certificates. Watches from before are answered 410 Gone.</summary>
    public async Task StartAgainAsync()
    {
        if (process is not null)
        {
            throw new InvalidOperationException("it runs");
        }

        if (!await TryStartAsync())
        {
            throw new InvalidOperationException("kube-apiserver did not come back");
        }
    }

    /// <summary>Creates an object that has only a name and labels.</summary>
    public async Task CreateAsync(string collection, string name, JsonObject? labels = null)
    {
        JsonObject body = new() { ["metadata"] = new JsonObject { ["name"] = name, ["labels"] = labels } };
        if (await SendAsync(HttpMethod.Post, collection, body) is { IsSuccess: false } answer)
        {
            throw new InvalidOperationException($"cannot create {collection}/{name}: {answer.Body}");
        }
    }

    /// <summary>Installs the CRD of ReplicatedVolume. Only the first call does the work.</summary>
    public Task InstallCrdAsync() => crd.Value;

    public async Task RestartAsync()
    {
        await StopAsync();
        await StartAgainAsync();
    }

    /// <summary>SIGSTOP: connections stay open and nothing answers.</summary>
    public Task FreezeAsync() => Running.SignalAsync("STOP");

    public Task ThawAsync() => Running.SignalAsync("CONT");

    /// <summary>Forgets every revision but the newest: a list that goes on from an older one is answered 410 Gone.</summary>
    public Task CompactAsync() => etcd!.CompactAsync();

    /// <summary>Stores copies of an object directly in etcd. The API server takes far longer to create a large object.</summary>
    /// <param name="names">Each as long as the original's name, because protobuf stores that length.</param>
    public Task CopyAsync(string plural, JsonNode metadata, IEnumerable<string> names) => etcd!.CopyAsync(plural, metadata, names);

    public async ValueTask DisposeAsync()
    {
        await StopAsync();
        if (etcd is not null)
        {
            await etcd.DisposeAsync();
        }

        adminHttp?.Dispose();
        certificates.Dispose();
        directory.Dispose();
    }

    private KubeProcess Running => process ?? throw new InvalidOperationException("it is stopped");

    private async Task ApplyCrdAsync()
    {
        string manifest = Path.Combine(Local.Built.Repository, "crds", "colo.dev_replicatedvolumes.yaml");
        string nodes = Path.Combine(Local.Built.Repository, "crds", "colo.dev_colonodes.yaml");
        string snapshots = Path.Combine(Local.Built.Repository, "crds", "colo.dev_replicatedvolumesnapshots.yaml");
        await Admin.OutputAsync("apply", "-f", nodes, "-f", manifest, "-f", snapshots);
        await Admin.OutputAsync("wait", "--for=condition=Established", "-f", nodes, "-f", manifest, "-f", snapshots, "--timeout=60s");
    }

    private async Task StartFirstAsync()
    {
        PemPair admin = certificates.IssueClient("admin", "system:masters");
        adminHttp = TrustingHttp.Create(certificates.Authority, admin);
        adminHttp.Timeout *= isLarge ? 8 : 1;
        await WriteServerFilesAsync();
        etcd = await EtcdServer.StartAsync(directory.File("etcd"), isLarge);
        for (int attempt = 1; ; attempt++)
        {
            Address = new Uri($"https://{bind}:{LoopbackPort.FindFree()}");
            if (await TryStartAsync(lastAttempt: attempt == PortAttempts))
            {
                break;
            }
        }

        await KubeconfigFile.WithCertificateAsync(AdminKubeconfig, Address, AuthorityPem, admin);
    }

    /// <returns>False if the server exited, most likely because its port was taken.</returns>
    private async Task<bool> TryStartAsync(bool lastAttempt = true)
    {
        string program = await KubePrograms.PathOfAsync("kube-apiserver");
        KubeProcess started = KubeProcess.Start(program, Arguments());
        bool ready = false;
        try
        {
            ready = await started.WaitUntilAsync(IsReadyAsync);
            if (!ready && lastAttempt)
            {
                throw new InvalidOperationException($"{Path.GetFileName(program)} does not start\n" + started.LogTail);
            }
        }
        finally
        {
            if (!ready)
            {
                await started.DisposeAsync();
            }
        }

        process = ready ? started : null;
        return ready;
    }

    private IEnumerable<string> Arguments() =>
    [
        "--etcd-servers=" + etcd!.Address.GetLeftPart(UriPartial.Authority),
        "--bind-address=" + bind,
        "--secure-port=" + Address.Port.ToString(CultureInfo.InvariantCulture),
        "--tls-cert-file=" + directory.File("server.crt"), "--tls-private-key-file=" + directory.File("server.key"),
        "--client-ca-file=" + directory.File("ca.crt"),
        "--cert-dir=" + directory.Path,

        // The `kubernetes` service would need an address of the machine that is no loopback.
        "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
        "--authorization-mode=Node,RBAC",
        // This plugin would reject every pod, because no controller creates the `default` service accounts.
        "--disable-admission-plugins=ServiceAccount",
        "--enable-priority-and-fairness=false",
        "--allow-privileged=true",
        "--service-cluster-ip-range=10.96.0.0/16",
        "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
        "--service-account-signing-key-file=" + directory.File("tokens.key"),
        "--service-account-key-file=" + directory.File("tokens.key"),
        .. extraArguments,
    ];

    private async Task WriteServerFilesAsync()
    {
        PemPair server = certificates.IssueServer("kube-apiserver", bind, "kubernetes.default.svc");
        await File.WriteAllTextAsync(directory.File("ca.crt"), AuthorityPem);
        await File.WriteAllTextAsync(directory.File("server.crt"), server.Certificate);
        await File.WriteAllTextAsync(directory.File("server.key"), server.Key);
        using ECDsa tokenKey = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        await File.WriteAllTextAsync(directory.File("tokens.key"), tokenKey.ExportECPrivateKeyPem());
    }

    /// <summary>Also waits for the namespace "default", which the server creates after it reports ready.</summary>
    private async Task<bool> IsReadyAsync()
    {
        try
        {
            using HttpResponseMessage answer = await adminHttp!.GetAsync(new Uri(Address, "/readyz"));
            if (!answer.IsSuccessStatusCode)
            {
                return false;
            }

            using HttpResponseMessage space = await adminHttp.GetAsync(new Uri(Address, "/api/v1/namespaces/default"));
            return space.IsSuccessStatusCode;
        }
        catch (Exception e) when (e is HttpRequestException or OperationCanceledException)
        {
            return false;
        }
    }

    private string NextKubeconfig() =>
        directory.File(string.Create(CultureInfo.InvariantCulture, $"user-{Interlocked.Increment(ref issued)}.kubeconfig"));
}

/// <summary>A response of the API server: an object, or a Status with the error.</summary>
public sealed record KubeAnswer(HttpStatusCode Code, JsonNode Body)
{
    public bool IsSuccess => (int)Code is >= 200 and < 300;

    /// <summary>The invalid fields of a rejected object, such as <c>spec.mode: Unsupported value...</c></summary>
    public IReadOnlyList<string> Causes =>
        Body["details"]?["causes"] is JsonArray causes ? [.. causes.Select(c => $"{c!["field"]}: {c["message"]}")] : [];
}
