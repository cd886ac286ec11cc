using System.Formats.Tar;
using System.IO.Compression;
using System.Text.Json.Nodes;
using Colo.Cli.Output;
using Colo.Cli.Reports;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.KubectlTests.Doctor;

public sealed class ReportTests(ColoCluster cluster)
{
    [Fact]
    public async Task Without_an_installation_both_commands_say_so_and_the_report_has_the_volumes()
    {
        Coloctl admin = await cluster.AsAdminAsync();
        await cluster.CreateVolumeAsync(admin.Namespace, "db", new() { ["message"] = "GET https://me:hunter2@images.example/a failed" });

        ToolResult doctor = await admin.RunAsync("doctor", "-o", "yaml", "-n", "");
        Dictionary<string, string> files = await ReportAsync(admin);

        doctor.ExitCode.ShouldBe(4, doctor.Error);
        doctor.Output.ShouldContain("message: ColoOperator is not installed.");
        files["doctor.txt"].ShouldContain($"not installed in {admin.Namespace}");
        files["resources/replicatedvolumes.yaml"].ShouldContain("https://REDACTED@images.example/REDACTED failed");
    }

    [Fact]
    public async Task Without_rights_it_lists_what_is_missing()
    {
        Dictionary<string, string> files = await ReportAsync(new(await cluster.Server.KubeconfigForUserAsync("stranger"), "default"));

        files["missing.txt"].ShouldMatch("resources/replicatedvolumesnapshots.yaml: .*forbidden");
        files["missing.txt"].ShouldMatch("resources/nodes.yaml: .*forbidden");
        files["doctor.txt"].ShouldContain("NOT CHECKED agents");
    }

    [Fact]
    public async Task An_existing_file_stays()
    {
        using TempDirectory folder = new();
        await File.WriteAllTextAsync(folder.File("mine"), "kept");

        ToolResult result = await (await cluster.AsAdminAsync()).RunAsync("report", "-f", folder.File("mine"));

        result.ExitCode.ShouldBe(2);
        result.Error.ShouldContain("already exists");
        (await File.ReadAllTextAsync(folder.File("mine"))).ShouldBe("kept");
    }

    [Fact]
    public void A_part_beyond_the_size_limit_is_listed_as_missing()
    {
        using MemoryStream file = new();
        using (ReportArchive archive = new(file, maxBytes: 5))
        {
            archive.Add("first", "123");
            archive.Add("second", "456");
            archive.Finish();
        }

        Dictionary<string, string> files = Unpack(file.ToArray());
        files.Keys.ShouldBe(["first", "missing.txt"]);
        files["missing.txt"].ShouldStartWith("second: ");
    }

    [Theory]
    [InlineData("https://me:hunter2@host/hunter2?X-Amz-Signature=hunter2#hunter2")]
    [InlineData("https://me:hunter2/a@hunter2@host/disk")]
    [InlineData("https://host?mail=a@hunter2")]
    [InlineData("https://host/a\"hunter2")]
    [InlineData("nbds://hunter2@host")]
    [InlineData("--source-proxy=me:hunter2@proxy:3128")]
    [InlineData("GET /disk.img?sv=1&sig=hunter2")]
    [InlineData("Authorization: Digest a=hunter2, b=hunter2")]
    [InlineData("sent Bearer hunter2hunter2")]
    [InlineData("AWS_SECRET_ACCESS_KEY=hunter2")]
    [InlineData("password: 'a hunter2'")]
    [InlineData("""{"token":"a \" hunter2"}""")]
    [InlineData("""{"Message":"{\"password\": \"a hunter2\"}"}""")]
    [InlineData("""{"Message":"{\u0022password\u0022: \u0022a hunter2\u0022}"}""")]
    [InlineData("rejected eyJhbGciOiJSUzI1NiJ9.hunter2.hunter2")]
    [InlineData("key -----BEGIN EC PRIVATE KEY-----\nhunter2\n-----END EC PRIVATE KEY-----")]
    [InlineData("hunter2\n-----END PRIVATE KEY-----")]
    public void A_credential_in_a_text_is_removed(string text) => Redaction.OfText(text).ShouldNotContain("hunter2");

    [Theory]
    [InlineData("registry.example:5000/colo-agent:1@sha256:0123")]
    [InlineData("secret \"colo-tls\" not found")]
    [InlineData("--tls-key-file=/etc/colo/tls/tls.key")]
    [InlineData("""{"Peer":"https://10.0.0.1:9540","Term":3}""")]
    [InlineData("nbds://10.0.0.1:9541/bb451d0f-f5fb-46ad-bc03-64d6caff2d74%402: closed")]
    public void Other_text_stays(string text) => Redaction.OfText(text).ShouldBe(text);

    [Theory]
    [InlineData("""{"args":["--api-key","hunter2"]}""")]
    [InlineData("""{"env":[{"name":"A","value":"hunter2"}]}""")]
    [InlineData("""{"cloudInit":{"userData":"hunter2","sshKeys":["hunter2"]}}""")]
    [InlineData("""{"annotations":{"kubectl.kubernetes.io/last-applied-configuration":"hunter2"}}""")]
    [InlineData("""{"parameters":{"adminPassword":"hunter2"}}""")]
    [InlineData("""{"annotations":{"colo.dev/of-a-later-version":"hunter2"}}""")]
    [InlineData("""{"status":{"vmDefinition":"hunter2","ofALaterVersion":["hunter2"]}}""")]
    public void A_field_with_a_secret_is_removed(string json) =>
        Redaction.OfObject(JsonNode.Parse(json))!.ToJsonString().ShouldNotContain("hunter2");

    [Fact]
    public async Task A_report_keeps_each_choice_of_our_kinds_and_no_free_text_of_a_spec_except_names_and_selectors()
    {
        JsonNode crds = await cluster.Admin.JsonAsync("apply", "--dry-run=client", "-k", Path.Combine(Built.Repository, "crds"));
        (string Path, JsonNode Schema)[] fields =
            [.. crds["items"]!.AsArray().SelectMany(crd => Leaves("", crd!["spec"]!["versions"]![0]!["schema"]!["openAPIV3Schema"]!))];

        fields.Where(field => field.Schema["enum"] is not null && !IsKept(field.Path)).Select(field => field.Path).ShouldBeEmpty();
        fields.Where(field => field.Path.StartsWith(".spec.", StringComparison.Ordinal) && IsKept(field.Path)
                && (string?)field.Schema["type"] == "string" && (field.Schema["enum"] ?? field.Schema["pattern"]) is null)
            .Select(field => field.Path.Split('.')[^1]).Distinct()
            .ShouldBe(["url", "nbd", "checksum", "secretName", "key", "values", "cron", "timeZone"], ignoreOrder: true);

        static bool IsKept(string path) => Redaction.OfObject("marker", path.Split('.')[^1], path.Split('.')[^2])!.ToString() == "marker";

        static IEnumerable<(string, JsonNode)> Leaves(string path, JsonNode schema) =>
            schema["properties"] is JsonObject inner ? inner.SelectMany(field => Leaves($"{path}.{field.Key}", field.Value!))
            : schema["items"] is { } item ? Leaves(path, item)
            : [(path, schema)];
    }

    internal static async Task<Dictionary<string, string>> ReportAsync(Coloctl user)
    {
        using TempDirectory folder = new();
        string path = (await user.RunAsync("report", "--file", folder.File("a report.tgz"))).EnsureSuccess().TrimEnd();
        File.GetUnixFileMode(path).ShouldBe(UnixFileMode.UserRead | UnixFileMode.UserWrite);
        return Unpack(await File.ReadAllBytesAsync(path));
    }

    private static Dictionary<string, string> Unpack(byte[] archive)
    {
        Dictionary<string, string> files = [];
        using TarReader tar = new(new GZipStream(new MemoryStream(archive), CompressionMode.Decompress));
        while (tar.GetNextEntry(copyData: true) is { } entry)
        {
            using StreamReader text = new(entry.DataStream ?? Stream.Null);
            files.Add(entry.Name["colo-report/".Length..], text.ReadToEnd());
        }

        return files;
    }
}
