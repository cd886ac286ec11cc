using System.Text;
using Colo.Cli.Installation.Local;
using Colo.Cli.Manifests;
using Colo.Cli.Shell;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Cli.Tests;

public sealed class InputTests : IDisposable
{
    private const string Head = "apiVersion: colo.dev/v1alpha1\nkind: ReplicatedVolume\nmetadata: {name: a}\n";
    private const string Vm = "apiVersion: colo.dev/v1alpha1\nkind: ProtectedVirtualMachine\nmetadata: {name: a}\n";
    private const string Json = """
        {"apiVersion": "colo.dev\/v1alpha1", "kind": "ReplicatedVolume", "spec": {"size": 4096}, "status": {"phase": "Protected"},
          "metadata": {"name": "a", "generateName": "a", "managedFields": [{"fieldsV1": {"f:spec": {".": {} } } }]} }
        """;

    private readonly TempDirectory directory = new();

    public void Dispose() => directory.Dispose();

    [Theory]
    [InlineData(Json)]
    [InlineData("[" + Json + "]")]
    [InlineData("""{"apiVersion": "v1", "kind": "List", "items": []}""" + Json)]
    [InlineData("apiVersion: v1\nkind: List\nmetadata: {resourceVersion: ''}\nitems:\n- " + Json)]
    [InlineData("apiVersion: colo.dev/v1alpha1\nkind: ReplicatedVolumeList\nitems: [{metadata: {name: a}, spec: {size: 4Ki}}]")]
    [InlineData("null\n---\n" + Head + "spec: {size: 4Ki, mode: NULL}\n---\n")]
    public void Lists_and_JSON_are_read(string text) =>
        VolumeManifest.Parse(text).Volumes.ShouldHaveSingleItem().Spec.Size.Bytes.ShouldBe(4096);

    [Theory]
    [InlineData(Head + "spec: {<<: [{size: 8Ki}, {size: 4Ki, mode: Colo}]}")]
    [InlineData(Head + "status: &s {size: 4Ki, mode: Colo}\nspec: {mode: MicroCheckpoint, <<: *s, size: 0x2000}")]
    [InlineData(Head + "spec: {size: 4Ki, size: 8_192, storagePool: !!str null, resync: {maxBytesPerSecond: 1.5e+08}}")]
    [InlineData(Head + "spec: {size: 0o20000, resync: {maxBytesPerSecond: 0X100_0000}, storagePool: '010'}")]
    [InlineData(Vm + "spec: {running: Off, cpu: {cores: 010}, memory: 1e9, disks: [{name: !!binary YQ==, volume: 'no'}]}")]
    public async Task YAML_means_what_it_means_to_kubectl(string text)
    {
        string kubectl = await KubePrograms.PathOfAsync("kubectl");
        string json = (await Tool.RunAsync(kubectl, "label", "--local", "-f", Write("v.yaml", text), "a=b", "-o", "json"))
            .EnsureSuccess();

        SpecOf(text).ShouldBe(SpecOf(json));

        static string SpecOf(string manifest)
        {
            ManifestSet read = VolumeManifest.Parse(manifest);
            return read.Vms.Count > 0 ? VolumeDocument.ToJson(read.Vms[0].Spec) : VolumeDocument.ToJson(read.Volumes[0].Spec);
        }
    }

    [Fact]
    public void A_string_of_JSON_keeps_what_YAML_takes_for_a_line_break()
    {
        const string Note = "a \u0085 b \u2028 c";
        string json = Json.Replace("\"generateName\": \"a\"", $"\"annotations\": {{\"note\": \"{Note}\"}}", StringComparison.Ordinal);

        VolumeManifest.Parse(json).Volumes.ShouldHaveSingleItem().Metadata.Annotations!["note"].ShouldBe(Note);
    }

    [Theory]
    [InlineData("10G", 10_000_003_072)]
    [InlineData("1", 4096)]
    [InlineData("64Ti", 64L << 40)]
    public void A_size_is_rounded_up(string size, long bytes) =>
        VolumeManifest.Parse(Head + "spec:\n  size: " + size).Volumes[0].Spec.Size.Bytes.ShouldBe(bytes);

    [Fact]
    public void A_directory_may_mix_formats_encodings_and_other_files()
    {
        File.WriteAllText(directory.File("a.json"), Json, Encoding.Unicode);
        Write("b.yml", Vm + "spec: {memory: 1Gi, memory: 2Gi, disks: [{name: a, volume: a}]}");
        Write("c.yaml", "# disabled");
        Write("package.json", "{}");

        ManifestSet read = ManifestFiles.Read([directory.Path]);

        (read.Volumes.Count, read.Vms.Count, read.Warnings.ShouldHaveSingleItem().Path).ShouldBe((1, 1, "memory"));
    }

    [Theory]
    [InlineData("spec: {size: 0}", "above 0")]
    [InlineData("spec: {size: 9223372036854775807}", "at most 64Ti")]
    [InlineData("spec: {size: [1\nb: 2", "not YAML")]
    [InlineData("spec: \"\\UFFFFFFFF\"", "not YAML")]
    [InlineData("spec: {{ .Values.spec }}", "template")]
    [InlineData("spec: *a", "Alias $a")]
    [InlineData("spec: {<<: 1}", "needs a mapping")]
    [InlineData("spec:\n\tsize: 1Gi", "tab")]
    [InlineData("metadata: {name: ''}", "metadata.name: is required")]
    public void An_error_names_its_line(string text, string cause)
    {
        ManifestError error = Should.Throw<ManifestException>(() => VolumeManifest.Parse(Head + text)).Errors[0];

        error.ToString().ShouldContain(cause);
        error.Line.ShouldBeInRange(4, 4 + text.AsSpan().Count('\n'));
    }

    [Fact]
    public async Task Manifests_and_kubeconfigs_beyond_a_limit_are_refused_in_one_line()
    {
        (string Text, string Cause)[] cases =
        [
            ("spec: {size: 1\0\0", "not a text file"),
            (new('[', 100_000), "64 levels"),
            ("- &a x\n" + Repeat(70, _ => "- &a [*a]\n"), "64 levels"),
            ("spec: &a {<<: *a}", "64 levels"),
            ("[&a x" + Repeat(300_000, _ => ", *a") + "]", "250000 keys and values"),
            ("- &a x\n" + Repeat(40, _ => "- &a [*a, *a]\n"), "250000 keys and values"),
            ("- &a {k: v}\n" + Repeat(25, _ => "- &a {<<: [*a, *a]}\n"), "250000 keys and values"),
            ($"- &a {new string('x', 20_000)}\n" + Repeat(1000, _ => "- *a\n"), "16 MiB of text"),
            (new(' ', YamlFile.MaxBytes + 1), "larger than 16 MiB"),
        ];
        foreach ((string text, string cause) in cases)
        {
            string file = Write("input", text);
            await ShouldRefuseAsync(cause, "local", "up", "-f", file, "--dir", directory.File("s"));
            await ShouldRefuseAsync(cause, "status", "--kubeconfig", file);
        }
    }

    [Fact]
    public void Errors_are_few_short_and_printable()
    {
        string text = Head + $"spec: {{size: \"\\e\\n{new string('x', 9000)}\"}}\n" + Repeat(1000, i => $"key{i}: 1\n");

        string[] lines = Should.Throw<ManifestException>(() => VolumeManifest.Parse(text)).Message.Split('\n');

        lines.Length.ShouldBe(21);
        lines.ShouldAllBe(line => line.Length < 500 && !line.Any(char.IsControl));
        lines[0].ShouldContain("is not a quantity");
    }

    [Theory]
    [InlineData("clusters: 5", "config:3:11: ")]
    [InlineData("clusters: null", "not found")]
    [InlineData("clusters: [null, {}]", "not found")]
    [InlineData("clusters: [{name: a, cluster: {server: 'a.invalid:6443'}}]", "a.invalid:6443")]
    public Task A_wrong_kubeconfig_is_refused(string clusters, string cause) => ShouldRefuseAsync(
        cause, "status", "--kubeconfig", Write("config", "current-context: a\ncontexts: [{name: a, context: {cluster: a}}]\n" + clusters));

    [Fact]
    public async Task A_wrong_word_is_named()
    {
        string loop = "@" + Write("loop", "@" + directory.File("loop"));

        (await ColoctlAsync(loop)).Error.ShouldContain(loop);
        (await ColoctlAsync("@" + Write("words", "# a comment\r\nlocal up\r\n--help"))).EnsureSuccess().ShouldContain("--dir");
        (await ColoctlAsync("checkpoint", "", "--kubeconfig", directory.File("none"))).Error.ShouldContain("'' is not a name");
        await ShouldRefuseAsync("the name is empty", "local", "up", "-f", "", "--dir", directory.File("s"));
    }

    [Theory]
    [InlineData("nodes --ifdead", "nodes has no option '--ifdead'")]
    [InlineData("nodes --ifdead node1", "nodes has no option '--ifdead'")]
    [InlineData("status -x", "status has no option '-x'")]
    [InlineData("local snapshot create a --wiat", "create has no option '--wiat'")]
    [InlineData("ui --port abc", "--port: 'abc' is not a whole number")]
    [InlineData("vm vnc a --port 65536", "--port: 65536 is not between 0 and 65535")]
    [InlineData("local logs -n many", "--lines: 'many' is not a whole number")]
    public async Task A_mistyped_option_is_named(string line, string cause)
    {
        ToolResult result = await ColoctlAsync(line.Split(' '));

        result.ExitCode.ShouldBe(ExitCode.Usage);
        result.Error.ShouldStartWith($"coloctl: {cause}\n");
    }

    [Theory]
    [InlineData("vm ssh a -v")]
    [InlineData("vm ssh a -- ls --all")]
    [InlineData("status -- --a")]
    [InlineData("nodes --ifdead --help")]
    [InlineData("local logs -n -5")]
    public void A_dash_is_no_error_in_other_places(string line) =>
        SyntaxErrors.Of(ColoctlCommand.Create().Parse(line.Split(' '), ColoctlCommand.Syntax)).ShouldBeEmpty();

    [Fact]
    public async Task A_timeout_may_be_longer_than_a_timer() =>
        (await ColoctlAsync("local", "checkpoint", "--timeout", "99999h", "--dir", directory.File("s")))
            .ExitCode.ShouldBe(ExitCode.NotRunning);

    private static async Task ShouldRefuseAsync(string cause, params string[] arguments)
    {
        ToolResult result = await ColoctlAsync(arguments);

        result.ExitCode.ShouldBe(ExitCode.Usage, result.Error);
        result.Error.TrimEnd().Split('\n').ShouldHaveSingleItem().ShouldContain(cause);
    }

    private static Task<ToolResult> ColoctlAsync(params string[] arguments) =>
        InProcess.RunAsync(Path.Combine(AppContext.BaseDirectory, "coloctl"), ColoctlCommand.RunAsync, arguments);

    private static string Repeat(int count, Func<int, string> line) => string.Concat(Enumerable.Range(0, count).Select(line));

    private string Write(string name, string text)
    {
        File.WriteAllText(directory.File(name), text);
        return directory.File(name);
    }
}
