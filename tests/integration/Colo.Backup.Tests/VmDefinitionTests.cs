using System.Text;
using System.Text.Json.Nodes;
using static Colo.Backup.Tests.TestTarget;

namespace Colo.Backup.Tests;

public sealed class VmDefinitionTests : IAsyncLifetime
{
    private const string Marker = "password-of-the-guest";

    /// <summary>It has the greatest length, and cannot be compressed.</summary>
    private static readonly string Definition = Convert.ToBase64String(
        [.. Encoding.ASCII.GetBytes(Marker), .. RandomBytes((VmDefinition.MaxEncodedLength / 4 * 3) - Marker.Length)]);

    private readonly TestTarget target = new();
    private readonly byte[] bytes = RandomBytes(2 * Blob);
    private UploadBackupRequest request = null!;

    public async ValueTask InitializeAsync()
    {
        await target.StartAsync();
        request = new(target.Agent.Serve(1, ComputedDisk.Of(bytes))) { VmDefinition = Definition };
    }

    public ValueTask DisposeAsync() => target.DisposeAsync();

    [Fact]
    public async Task A_definition_is_read_like_the_disk_and_is_in_no_listing()
    {
        string reference = (await target.UploadAsync(request)).Reference;

        Leaks.Contains(await target.ResticAsync("snapshots", "--json"), Marker).ShouldBeFalse();
        Leaks.Contains(await target.ResticAsync("ls", "--json", "latest"), Marker).ShouldBeFalse();
        (await target.Api.ListAsync(new())).Backups.Single().VmDefinition.ShouldBeEmpty();
        (await target.OpenAsync(reference)).Backup.VmDefinition.ShouldBe(Definition);
        JsonNode tree = JsonNode.Parse(await target.ResticAsync("cat", "tree", reference.Split('/')[^1]))!;
        ((string?)tree["nodes"]![0]!["vm_definition"]).ShouldBe(Definition);
        await target.ShouldHoldAsync(reference, bytes);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_definition_survives_a_copy_by_restic()
    {
        await target.UploadAsync(request);
        string original = target.ResticEnvironment["RESTIC_REPOSITORY"];
        target.ResticEnvironment["RESTIC_REPOSITORY"] = Path.Combine(target.Folder, "team", "copy");

        await target.ResticAsync("init");
        await target.ResticAsync("copy", "--from-repo", original, "--from-password-file", target.PasswordFile);

        string copy = (await target.Api.ListAsync(new() { Prefix = "team/copy" })).Backups.Single().Reference;
        (await target.OpenAsync(copy)).Backup.VmDefinition.ShouldBe(Definition);
    }

    [Theory, Trait("Run", "rare"), InlineData(true), InlineData(false)]
    public async Task A_backup_that_has_lost_its_tree_is_repaired_with_its_definition(bool isInTag)
    {
        // A former release has stored it in a tag.
        await target.UploadAsync(new(request) { VmDefinition = isInTag ? "" : Definition });
        await (isInTag ? target.ResticAsync("tag", "--add", $"vm-definition={Definition}") : Task.CompletedTask);
        string reference = (await target.Api.ListAsync(new())).Backups.Single().Reference;
        (await target.OpenAsync(reference)).Backup.VmDefinition.ShouldBe(Definition);

        target.Files("data")[^1].Delete();
        await target.StartAsync();

        (await target.UploadAsync(request)).Reference.ShouldBe(reference);
        (await target.OpenAsync(reference)).Backup.VmDefinition.ShouldBe(Definition);
        await target.ShouldHoldAsync(reference, bytes);
    }
}
