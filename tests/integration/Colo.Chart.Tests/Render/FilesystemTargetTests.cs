using System.Text.Json.Nodes;

namespace Colo.Chart.Tests.Render;

public sealed class FilesystemTargetTests
{
    public const string Nfs = "secret=keys,nfs.server=nas.example,nfs.path=/volume1/backups";

    /// <summary>The argument of --set for these keys of the target nas.</summary>
    public static string Target(string keys) => string.Join(',', keys.Split(',').Select(key => $"backup.targets.nas.{key}"));

    [Fact]
    public async Task An_export_gets_a_retained_volume_with_its_options_and_a_pod_that_needs_only_the_password()
    {
        IReadOnlyList<Manifest> all = await RenderAsync($"{Nfs},nfs.mountOptions[0]=nfsvers=4.1,prefix=site/a/,runAsUser=1000100001");

        Manifest volume = all.Single(m => m.Kind == "PersistentVolume"), backup = Deployment(all);
        volume.Spec["nfs"]!.ToJsonString().ShouldBe("""{"server":"nas.example","path":"/volume1/backups"}""");
        volume.Spec["mountOptions"]!.ToJsonString().ShouldBe("""["nfsvers=4.1"]""");
        ((string?)volume.Spec["persistentVolumeReclaimPolicy"]).ShouldBe("Retain");
        JsonNode pod = backup.Spec["template"]!["spec"]!;
        ((string?)Volume(pod, "backups")["persistentVolumeClaim"]!["claimName"]).ShouldBe(volume.Name);
        Volume(pod, "target")["secret"]!["items"]!.AsArray().Select(item => (string?)item!["key"]).ShouldBe(["password"]);
        $"{pod["securityContext"]!["runAsUser"]} {pod["securityContext"]!["fsGroupChangePolicy"]}".ShouldBe("1000100001 OnRootMismatch");
        backup.Arguments.Take(3)
            .ShouldBe(["--directory=/backups/site/a", "--directory-marked=true", "--password-file=/etc/colo/target/password"]);
    }

    [Fact]
    public async Task A_claim_that_is_read_only_is_mounted_so_and_never_pruned()
    {
        IReadOnlyList<Manifest> all = await RenderAsync("secret=keys,claim=usb,readOnly=true");

        all.ShouldNotContain(m => m.Kind.StartsWith("PersistentVolume", StringComparison.Ordinal));
        Volume(Deployment(all).Spec["template"]!["spec"]!, "backups")["persistentVolumeClaim"]!.ToJsonString()
            .ShouldBe("""{"claimName":"usb","readOnly":true}""");
        Deployment(all).Arguments.Take(3).ShouldBe(["--directory=/backups", "--directory-marked=true", "--sweep=false"]);
    }

    [Theory]
    [InlineData("secret=keys", "nas: set exactly one of bucket, nfs and claim. It has none")]
    [InlineData($"{Nfs},bucket=backups", "It has bucket and nfs")]
    [InlineData($"{Nfs},region=eu", "nas.region does not apply to a target with nfs")]
    [InlineData("secret=keys,bucket=backups,readOnly=true", "nas.readOnly does not apply to a target with bucket")]
    [InlineData("secret=keys,claim=usb,prefix=a/../../tmp", "nas.prefix must be a folder inside the volume")]
    [InlineData($"{Nfs},nfs.mountOptions[0]=nocto", "remove nocto")]
    [InlineData("secret=keys,nfs.server=nas.example:/volume1,nfs.path=/backups", "nfs/server")]
    public async Task Wrong_or_mixed_values_are_refused_with_their_cause(string keys, string cause) =>
        (await ColoChart.TryTemplateAsync(ColoChart.Newest, "--set", Target(keys))).Error.ShouldContain(cause);

    private static Task<IReadOnlyList<Manifest>> RenderAsync(string keys) =>
        ColoChart.TemplateAsync(ColoChart.Newest, "--set", Target(keys));

    private static Manifest Deployment(IReadOnlyList<Manifest> all) => all.Single(m => m.Id == "Deployment/colo-operator-backup-nas");

    private static JsonNode Volume(JsonNode pod, string name) =>
        pod["volumes"]!.AsArray().Single(volume => (string?)volume!["name"] == name)!;
}
