using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Vm.Tests.Access;

[Trait("Run", "rare")]
public sealed class ClusterAccessTests(AccessCluster cluster) : IClassFixture<AccessCluster>, IDisposable
{
    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public async Task A_user_with_rights_on_one_VM_types_on_its_console()
    {
        await using RunningTool console = await cluster.ColoctlAsync("owner", "console", "mine");
        await console.Process.StandardInput.WriteLineAsync("knock");
        await PrintsAsync(console, "login:\nconsole of mine\nknock");

        await console.Process.StandardInput.WriteAsync('\x1d');
        (await console.WaitAsync()).EnsureSuccess();
    }

    [Fact]
    public async Task A_session_holds_its_seat_of_the_API_server_in_a_level_of_its_own()
    {
        await using RunningTool console = await cluster.ColoctlAsync("owner", "console", "mine");
        await PrintsAsync(console, "console of mine");

        (await cluster.Server.Admin.OutputAsync("get", "--raw", "/metrics"))
            .ShouldMatch(@"apiserver_flowcontrol_current_executing_seats\{.*priority_level=""default-colo-operator-sessions""\} [1-9]");
    }

    [Theory]
    [InlineData("owner", "console", "other", "cannot get resource \"protectedvirtualmachines/console\"")]
    [InlineData("reader", "vnc", "mine", "cannot create resource \"protectedvirtualmachines/vnc\"")]
    public async Task A_user_without_the_right_is_refused(string user, string command, string vm, string reason)
    {
        await using RunningTool tool = await cluster.ColoctlAsync(user, command, vm);

        (await tool.WaitAsync()).ExitCode.ShouldBe(1);
        tool.Error.ShouldContain(reason);
    }

    [Fact]
    public async Task The_screen_carries_megabytes_unchanged_for_more_viewers_in_turn_than_a_VM_may_have_at_once()
    {
        int port = LoopbackPort.FindFree();
        await using RunningTool proxy = await cluster.ColoctlAsync("owner", "vnc", "mine", "--proxy-only", $"--port={port}");
        await PrintsAsync(proxy, $"vnc://127.0.0.1:{port}");
        byte[] sent = RandomNumberGenerator.GetBytes(3 << 20);
        byte[] expected = [.. "screen of mine\n"u8, .. sent];
        for (int round = 0; round < 10; round++)
        {
            using TcpClient viewer = new();
            await viewer.ConnectAsync(IPAddress.Loopback, port, Token);
            byte[] received = new byte[expected.Length];
            NetworkStream screen = viewer.GetStream();
            await Task.WhenAll(screen.WriteAsync(sent, Token).AsTask(), screen.ReadExactlyAsync(received, Token).AsTask());
            received.AsSpan().SequenceEqual(expected).ShouldBeTrue();
        }
    }

    [Fact]
    public async Task Ssh_reaches_the_server_of_the_guest_through_the_tunnel()
    {
        await using RunningTool ssh = await cluster.ColoctlAsync("owner", "ssh", "debian@mine", "--", "-v", "-F", "none", "ls", "/", "@x");

        // The guest has only the greeting of an SSH server.
        (await ssh.WaitAsync()).ExitCode.ShouldBe(255, ssh.Error);
        ssh.Error.ShouldMatch(@"(?s)remote software version mine.*Authenticating to mine\.default\.\w{8}\.colo:22 as 'debian'");
    }

    [Fact]
    public async Task The_operator_takes_the_name_of_a_user_only_from_the_front_proxy()
    {
        using KubeCertificates foreign = new();

        // This request is authorized, and only lacks the WebSocket.
        (await AskAsync(cluster.ProxyAuthority.IssueClient(AccessCluster.ProxyName))).ShouldBe(HttpStatusCode.BadRequest);
        (await AskAsync(null)).ShouldBe(HttpStatusCode.Unauthorized);
        await Should.ThrowAsync<HttpRequestException>(() => AskAsync(cluster.ProxyAuthority.IssueClient("another-name")));
        await Should.ThrowAsync<HttpRequestException>(() => AskAsync(foreign.IssueClient(AccessCluster.ProxyName)));
    }

    [Fact]
    public async Task Discovery_is_complete_so_that_a_namespace_can_be_deleted()
    {
        await Eventually.TrueAsync(
            async () => await cluster.Server.Admin.RunAsync("api-resources") is { ExitCode: 0, Error: "" }, "discovery has no error");
        (await cluster.Server.Admin.OutputAsync("get", "protectedvirtualmachines")).ShouldContain("mine");
        await using IAsyncDisposable controller = await cluster.Server.StartControllersAsync("namespace");
        await cluster.Server.CreateAsync("/api/v1/namespaces", "doomed");
        await cluster.Server.Admin.OutputAsync("delete", "namespace", "doomed", "--timeout=60s");
    }

    public void Dispose() => TestContext.Current.TestOutputHelper?.WriteLine(cluster.Standby?.LogTail ?? "");

    private static async Task PrintsAsync(RunningTool tool, string text)
    {
        await Eventually.TrueAsync(() => tool.Output.Contains(text, StringComparison.Ordinal) || tool.Process.HasExited, text);
        tool.Output.ShouldContain(text, customMessage: tool.Error);
    }

    private async Task<HttpStatusCode> AskAsync(PemPair? client)
    {
        using SocketsHttpHandler handler = new();
        X509ChainPolicy trust = new() { TrustMode = X509ChainTrustMode.CustomRootTrust, RevocationMode = X509RevocationMode.NoCheck };
        trust.CustomTrustStore.ImportFromPem(await cluster.BundleAsync());
        handler.SslOptions.CertificateChainPolicy = trust;
        handler.SslOptions.ClientCertificates = client is null ? [] : [X509Certificate2.CreateFromPem(client.Certificate, client.Key)];
        using HttpClient http = new(handler);
        http.DefaultRequestHeaders.Host = $"{AccessCluster.Service}.default.svc";
        http.DefaultRequestHeaders.Add("X-Remote-User", "owner");
        http.DefaultRequestHeaders.Add("X-Remote-Group", "owners");
        using HttpResponseMessage answer =
            await http.GetAsync($"https://127.0.0.1:{cluster.Port}/{VmAccessApi.PathOf("default", "mine", VmChannel.Console)}", Token);
        return answer.StatusCode;
    }
}
