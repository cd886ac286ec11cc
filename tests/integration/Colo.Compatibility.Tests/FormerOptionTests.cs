using System.Collections;
using Colo.Agent.Options;
using Colo.Hosting;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Compatibility.Tests;

public sealed class FormerOptionTests : IDisposable
{
    private static readonly string[] Required = ["--node-name", "a", "--pool", "default=/pool"];

    private readonly TempDirectory directory = new();
    private readonly List<string> warnings = [];
    private readonly Hashtable environment = [];

    public void Dispose() => directory.Dispose();

    [Theory]
    [InlineData("shutdown-seconds", "21", "shutdown-timeout", "21s")]
    [InlineData("probe-interval-seconds", "7", "probe-interval", "7s")]
    [InlineData("probe-timeout-seconds", "9", "probe-timeout", "9s")]
    [InlineData("retry-milliseconds", "250", "retry-interval", "250ms")]
    [InlineData("peer-timeout-milliseconds", "4500", "peer-timeout", "4500ms")]
    [InlineData("kubernetes-timeout-milliseconds", "1500", "kubernetes-timeout", "1500ms")]
    public void A_former_flag_and_its_variable_act_like_the_new_flag_and_name_it(string former, string number, string flag, string value)
    {
        LimitOptions expected = Read([.. Required, $"--{flag}", value]).Limits;
        LimitOptions fromFlag = Read([.. Required, $"--{former}", number]).Limits;
        environment[Variable(former)] = number;
        LimitOptions fromVariable = Read(Required).Limits;

        fromFlag.ShouldBeEquivalentTo(expected);
        fromVariable.ShouldBeEquivalentTo(expected);
        warnings.ShouldBe(
            [$"--{former} is deprecated. Use --{flag}={value}", $"{Variable(former)} is deprecated. Use {Variable(flag)}={value}"]);
    }

    [Fact]
    public void Pools_from_the_file_the_variables_and_the_flags_add_up_and_the_later_source_wins()
    {
        environment["COLO_AGENT_POOL_FAST"] = "/variable/fast";
        environment["COLO_AGENT_POOL_DEFAULT"] = "/variable/default";

        AgentOptions options = Read([.. Required, "--config", Save("""{"Pools": {"Fast": "/file/fast", "slow": "/file/slow"}}""")]);

        options.Pools.Select(pool => $"{pool.Key}={pool.Value}")
            .ShouldBe(["default=/pool", "fast=/variable/fast", "slow=/file/slow"], ignoreOrder: true);
        warnings.ShouldContain("COLO_AGENT_POOL_FAST is deprecated. Use --pool=fast=/variable/fast");
    }

    [Fact]
    public void The_last_flag_wins_whatever_its_spelling()
    {
        AgentOptions options = Read(
        [
            .. Required, "--pool=default=/other", "--shutdown-timeout=5s", "--shutdown-seconds=7", "--probe-timeout-seconds", "8",
            "--probe-timeout", "9s",
        ]);

        (options.Pools["default"], options.Limits.ShutdownTimeout.Seconds, options.Limits.ProbeTimeout.Seconds).ShouldBe(("/other", 7, 9));
        warnings.ShouldContain("--pool names default more than once, which is deprecated. Use only --pool=default=/other");
    }

    [Fact]
    public void An_empty_variable_turns_off_what_the_config_file_sets()
    {
        environment["COLO_AGENT_GUEST_LISTEN"] = "";

        Read([.. Required, "--config", Save("""{"GuestListen": "127.0.0.1:9542"}""")]).GuestListen.ShouldBeEmpty();
    }

    [Theory]
    [InlineData("", "\n")]
    [InlineData("\uFEFF", "\r\n")]
    public void A_config_file_overrides_the_fields_of_the_pod_but_not_variables_or_flags(string mark, string newline)
    {
        string file = Save(mark + """
            {
              // Keys match in any case.
              "nodeName": "from-file", "LogFormat": "json", "GuestTls": "required", "Pools": {"default": "/pool"},
              "Tls": {"NodeNamesRequired": true, "AgentNames": "one,two"},
              "Limits": {"MaxVolumes": 7, "PeerTimeoutMilliseconds": 4500, "ShutdownSeconds": 5},
            }
            """.ReplaceLineEndings(newline));
        (environment["NODE_NAME"], environment["COLO_AGENT_GUEST_TLS"]) = ("from-pod", "none");

        AgentOptions options = Read(["--config", file, "--shutdown-timeout", "6s"]);

        (options.NodeName, options.LogFormat, options.GuestTls, options.Pools["default"]).ShouldBe(("from-file", "json", "none", "/pool"));
        (options.Tls.NodeNamesRequired, options.Tls.AgentNames[1], options.Limits.MaxVolumes).ShouldBe((true, "two", 7));
        (options.Limits.PeerTimeout.TotalSeconds, options.Limits.ShutdownTimeout.TotalSeconds).ShouldBe((4.5, 6));
        warnings.ShouldHaveSingleItem().ShouldStartWith("--config is deprecated");
    }

    [Theory]
    [InlineData(null, "--config: cannot read")]
    [InlineData("{", "--config: cannot read")]
    [InlineData("[]", "--config: cannot read")]
    [InlineData("""{"Limits": {"MaxVolumes": "many"}}""", "--max-volumes: a number from 1 to 4096, not 'many'")]
    public void A_bad_config_file_is_refused_with_the_cause(string? content, string cause)
    {
        string file = content is null ? directory.File("missing.json") : Save(content);

        Should.Throw<OptionsException>(() => Read([.. Required, "--config", file])).Message.ShouldContain(cause);
    }

    [Theory]
    [InlineData("Colo.Agent", "colo-agent", "--peer-timeout ", "-milliseconds|-seconds|--config")]
    [InlineData("Colo.Operator", "colo-operator crd", "--markdown", "--without-rules")]
    [InlineData("Colo.Cli", "coloctl local failover", "--accept-data-loss", "--uid")]
    public async Task The_help_hides_former_spellings(string project, string command, string shown, string hidden)
    {
        string[] words = command.Split(' ');

        string help = (await Tool.RunAsync(Built.Program(project, words[0]), [.. words[1..], "--help"])).EnsureSuccess();

        help.ShouldContain(shown);
        help.ShouldNotMatch(hidden);
    }

    [Fact]
    public async Task The_CRD_is_still_printed_without_its_rules()
    {
        ToolResult result = await Tool.RunAsync(Built.Program("Colo.Operator", "colo-operator"), "crd", "--without-rules");

        result.EnsureSuccess().ShouldContain("storagePool:");
        result.Output.ShouldNotContain("x-kubernetes-validations");
        result.Error.ShouldContain("--without-rules is deprecated");
    }

    private static string Variable(string flag) => "COLO_AGENT_" + flag.Replace('-', '_').ToUpperInvariant();

    private AgentOptions Read(string[] arguments) => AgentOptions.Command().Read(arguments, environment, warnings.Add);

    private string Save(string content)
    {
        File.WriteAllText(directory.File("agent.json"), content);
        return directory.File("agent.json");
    }
}
