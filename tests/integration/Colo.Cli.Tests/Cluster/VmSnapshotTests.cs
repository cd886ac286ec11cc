using Colo.Cli.VmSnapshots;
using Colo.Contracts;

namespace Colo.Cli.Tests.Cluster;

public sealed class VmSnapshotTests
{
    private static readonly ProtectedVirtualMachine Original = VolumeDocument.FromJson<ProtectedVirtualMachine>(
        """
        {"metadata": {"name": "shop", "namespace": "a", "uid": "first-uid"},
         "spec": {"memory": "1Gi",
                  "disks": [{"name": "root", "size": "2Gi", "source": {"url": "https://example.com/os.img?token=secret"}},
                            {"name": "data", "volume": "tables"}],
                  "networks": [{"name": "lan", "bridge": "br0"}, {"name": "wan", "bridge": "br1", "mac": "52:54:00:00:00:01"}]}}
        """);

    private static readonly VmDefinition Stored = VmDefinition.Decode(VmDefinition.Of(Original, Volume).Encode());

    [Fact]
    public void A_restored_VM_has_its_MAC_addresses_and_volume_names_but_no_source()
    {
        ProtectedVirtualMachine restored = Created("shop", isClone: false);

        MacsOf(restored).ShouldBe(MacsOf(Original));
        restored.VolumeNames().ShouldBe(["shop-root", "tables"]);
        restored.Spec.Running.ShouldBeFalse();
        VolumeDocument.ToJson(Stored).ShouldNotContain("token");
    }

    [Fact]
    public void A_clone_shares_no_MAC_address_and_no_volume()
    {
        ProtectedVirtualMachine clone = Created("copy", isClone: true);

        MacsOf(clone).Intersect(MacsOf(Original)).ShouldBeEmpty();
        clone.VolumeNames().ShouldBe(["copy-root", "copy-data"]);
    }

    [Fact]
    public void A_damaged_or_newer_definition_is_refused()
    {
        string text = Stored.Encode();

        string[] unreadable = ["", "not Base64", text[..(text.Length / 8 * 4)], (Stored with { Version = 2 }).Encode()];

        Array.ForEach(unreadable, each => Should.Throw<InvalidDataException>(() => VmDefinition.Decode(each)));
    }

    [Fact]
    public void Only_the_author_of_a_request_opens_the_answer()
    {
        using DefinitionKey author = new(), other = new();

        SealedDefinition answer = DefinitionKey.Seal(author.Public, Stored.Encode());

        author.Open(answer).ShouldBe(Stored.Encode());
        other.Open(answer).ShouldBeNull();
        Array.ForEach(["x", "AAAA", author.Public[..100]], request => DefinitionKey.Seal(request, Stored.Encode()).Content.ShouldBeNull());
    }

    [Fact]
    public async Task Only_a_disk_whose_volume_exists_gets_another_name()
    {
        ProtectedVirtualMachine vm = await VmRestoreCommands.WithFreeVolumeNamesAsync(
            Created("shop", isClone: false), name => Task.FromResult(name is "shop-root" or "shop-root-2"));

        vm.VolumeNames().ShouldBe(["shop-root-3", "tables"]);
        vm.Metadata.Annotations![VmVolumes.UsedPrefix + "root"].ShouldBe("shop-root-3");
    }

    [Fact]
    public void The_newest_backup_with_all_disks_is_restored()
    {
        List<string> warnings = [];
        CatalogEntry[] backups = [Backup(1, "root"), Backup(1, "data"), Backup(2, "root"), Backup(2, "data"), Backup(3, "root")];

        VmSnapshot.Newest(backups, "shop", warnings.Add).ShouldBe(backups[2..4]);
        VmSnapshot.Newest(backups, "day-1", warnings.Add).ShouldBe(backups[..2]);
        VmSnapshot.Newest(backups, "other", warnings.Add).ShouldBeNull();
        warnings.ShouldBe(["the backup day-3 has 1 of its 2 disks, so it is skipped"]);

        static CatalogEntry Backup(int day, string volume) => new($"a/{volume}/{day}", DateTimeOffset.UnixEpoch.AddDays(day), 1)
        {
            Vm = "shop",
            Group = $"day-{day}",
            GroupSize = 2,
            Volume = volume,
        };
    }

    private static ReplicatedVolumeSpec Volume(string name) => VolumeDocument.FromJson<ReplicatedVolumeSpec>("""{"size": "3Gi"}""");

    private static ProtectedVirtualMachine Created(string name, bool isClone)
    {
        ProtectedVirtualMachine vm = VmRestoreCommands.ManifestOf(new("monday", Stored, []), "b", name, isClone);
        return vm with { Metadata = vm.Metadata with { Uid = "second-uid" } };
    }

    private static string[] MacsOf(ProtectedVirtualMachine vm) => [.. vm.Spec.Networks.Select(network => network.MacWith(vm.MacSeed))];
}
