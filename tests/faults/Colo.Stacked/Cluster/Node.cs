using System.Net;
using Colo.Stacked.Logs;
using Colo.Testing;

namespace Colo.Stacked.Cluster;

/// <summary>A network namespace with an etcd member, an API server, an agent and maybe an operator.</summary>
internal sealed class Node
{
    private readonly Links links;

    public Node(int number, Links links, Credentials credentials, RunLog log)
    {
        (Number, this.links) = (number, links);
        Etcd = new(this, log);
        Api = new(this, credentials, log);
        Proxy = new(this, new ApiRelay(this, links.Host), log);
        Kubelet = new(this, log);
    }

    public int Number { get; }

    public string Name => $"node{Number}";

    public IPAddress Address => links.AddressOf(Name);

    /// <summary>The files of etcd and the API server. They survive the node's death.</summary>
    public string Root => Path.Combine(Sandbox.Directory, Name);

    /// <summary>True from the end of a boot until the next death.</summary>
    public bool IsUp { get; private set; }

    public EtcdMember Etcd { get; }

    public ApiServer Api { get; }

    public KubeProxy Proxy { get; }

    public Kubelet Kubelet { get; }

    public async Task CreateAsync()
    {
        Directory.CreateDirectory(Root);
        await links.AddAsync(Name);
        await Proxy.InstallAsync();
    }

    /// <summary>Starts the parts of the control plane that do not run, and waits until they work.</summary>
    public async Task BootAsync(IReadOnlyList<Node> members, EtcdTiming timing)
    {
        await links.SetPortAsync(Name, isUp: true);
        await Etcd.StartAsync(members, timing);
        await Api.StartAsync();
        IsUp = true;
    }

    /// <summary>Takes the link down first, so that no peer sees a connection close.</summary>
    /// <returns>The time of death.</returns>
    public async Task<DateTime> KillAsync()
    {
        IsUp = false;
        await links.SetPortAsync(Name, isUp: false);
        DateTime death = DateTime.UtcNow;
        await Task.WhenAll(Kubelet.KillPodsAsync(), Etcd.KillAsync(), Api.KillAsync());
        return death;
    }

    public (string File, IReadOnlyList<string> Arguments) In(string program, IReadOnlyList<string> arguments) =>
        links.In(Name, program, arguments);

    /// <summary>Runs a tool in the node's network namespace, and returns its output.</summary>
    public async Task<string> RunAsync(string program, params IReadOnlyList<string> arguments)
    {
        (string file, IReadOnlyList<string> words) = In(program, arguments);
        return (await Tool.RunAsync(file, words)).EnsureSuccess();
    }

    public override string ToString() => Name;
}
