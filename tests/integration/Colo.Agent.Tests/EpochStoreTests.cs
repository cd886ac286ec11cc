using Colo.Agent.Volumes;
using Colo.Linux;
using Colo.Replication;
using Colo.Testing;

namespace Colo.Agent.Tests;

public sealed class EpochStoreTests : IDisposable
{
    private readonly TempDirectory directory = new(onTmpfs: true);

    private string Buffers => directory.File("buffer");

    private string RecordPath => Path.Combine(Buffers, "epoch");

    public void Dispose() => directory.Dispose();

    [Fact]
    public async Task A_record_is_valid_only_in_its_own_boot_unless_it_is_a_finished_failover()
    {
        await Store("one").CommitAsync(new(7, EpochPhase.Committing));
        Store("one").Read().ShouldBe(new(7, EpochPhase.Committing));
        Store("two").Read().ShouldBe(EpochRecord.None);
        await Store("one").CommitAsync(new(7, EpochPhase.Done));
        Store("two").Read().ShouldBe(new(7, EpochPhase.Done));
    }

    [Fact]
    public async Task Buffers_of_a_replica_that_was_created_while_the_pool_was_not_mounted_do_not_count_for_the_former_one()
    {
        await Store("one", "inode 1 of 5").CommitAsync(new(7, EpochPhase.Replicating));
        Store("one", "inode 1 of 5").Read().ShouldBe(new(7, EpochPhase.Replicating));
        Store("one", "inode 2 of 9").Read().ShouldBe(EpochRecord.None);
        await Store("one").CommitAsync(new(7, EpochPhase.Replicating));
        Store("one", "inode 2 of 9").Read().ShouldBe(new(7, EpochPhase.Replicating), "an older version did not write the disk");
    }

    [Fact]
    public async Task Open_buffers_are_not_in_place_after_their_directory_is_deleted()
    {
        EpochStore first = Store("one");
        EpochOverlays created = await first.PrepareAsync(7);
        await created.Active.DisposeAsync();
        await created.Hidden.DisposeAsync();
        EpochStore store = Store("one");
        EpochOverlays opened = (await store.OpenAsync(7)).ShouldNotBeNull();
        (await store.IsInPlaceAsync(7)).ShouldBeTrue();

        Directory.Delete(Buffers, recursive: true);

        (await store.IsInPlaceAsync(7)).ShouldBeFalse();
        await opened.Active.DisposeAsync();
        await opened.Hidden.DisposeAsync();
    }

    [Fact]
    public async Task A_torn_or_modified_record_is_an_error()
    {
        await Store("one").CommitAsync(new(7, EpochPhase.Replicating));

        // The rest of the slot is unused.
        byte[] good = (await File.ReadAllBytesAsync(RecordPath)).AsSpan().TrimEnd((byte)0).ToArray();
        for (int length = 0; length < good.Length; length++)
        {
            await File.WriteAllBytesAsync(RecordPath, good[..length]);
            Should.Throw<StateFileException>(() => Store("one").Read(), $"{length} bytes of it").Error.ShouldBe(StateFileError.Torn);
        }

        for (int at = 0; at < good.Length; at++)
        {
            byte[] bad = [.. good];
            bad[at] ^= 0x10;
            await File.WriteAllBytesAsync(RecordPath, bad);
            Should.Throw<StateFileException>(() => Store("one").Read(), $"byte {at} changed");
        }
    }

    [Fact]
    public async Task A_damaged_slot_does_not_bring_a_dropped_checkpoint_back()
    {
        EpochStore store = Store("one");
        await store.CommitAsync(new(7, EpochPhase.Replicating));
        await store.CommitAsync(new(7, EpochPhase.Viewless));

        byte[] slots = await File.ReadAllBytesAsync(RecordPath);
        slots[slots.AsSpan().IndexOf("Viewless"u8)] ^= 1;
        await File.WriteAllBytesAsync(RecordPath, slots);

        Store("one").Read().Phase.ShouldBe(EpochPhase.Viewless);
    }

    [Theory]
    [InlineData("hidden-7.qcow2")]
    [InlineData("active-7.qcow2")]
    public async Task A_damaged_buffer_is_refused_with_its_name(string name)
    {
        await RawFile.Create(directory.File("disk.raw"), 1 << 20).DisposeAsync();
        EpochStore store = Store("one");
        EpochOverlays made = await store.PrepareAsync(7);
        await made.Active.DisposeAsync();
        await made.Hidden.DisposeAsync();
        byte[] image = await File.ReadAllBytesAsync(Path.Combine(Buffers, name));
        image[0] ^= 1;
        await File.WriteAllBytesAsync(Path.Combine(Buffers, name), image);
        StateFileException refusal = await Should.ThrowAsync<StateFileException>(async () => await Store("one").OpenAsync(7));
        refusal.Error.ShouldBe(StateFileError.Torn);
        refusal.Message.ShouldContain(Path.Combine(Buffers, name));
    }

    [Theory]
    [InlineData("hidden-7.qcow2", false)]
    [InlineData("active-7.qcow2", false)]
    [InlineData("active-7.qcow2", true)]
    public async Task A_pair_whose_files_were_removed_or_replaced_is_not_recorded(string name, bool isReplaced)
    {
        await RawFile.Create(directory.File("disk.raw"), 1 << 20).DisposeAsync();
        EpochStore store = Store("one");
        await store.CommitAsync(new((await store.PrepareAsync(6)).Epoch, EpochPhase.Replicating));
        await store.PrepareAsync(7);
        string path = Path.Combine(Buffers, name);
        if (isReplaced)
        {
            File.Copy(path, path + ".copy");
            File.Move(path + ".copy", path, overwrite: true);
        }
        else
        {
            File.Delete(path);
        }

        FileNotFoundException refusal = await Should.ThrowAsync<FileNotFoundException>(
            async () => await store.CommitAsync(new(7, EpochPhase.Replicating)));
        refusal.Message.ShouldContain(path);
        store.Read().Epoch.ShouldBe(6);
    }

    [Fact]
    public async Task Clear_also_removes_damaged_files()
    {
        await Store("one").CommitAsync(new(7, EpochPhase.Done));
        await File.WriteAllTextAsync(RecordPath, "?");
        EpochStore store = Store("one");
        store.Clear();
        store.Read().ShouldBe(EpochRecord.None);
        Store("none").Clear();
    }

    private EpochStore Store(string boot, string disk = "") => new(Buffers, directory.File("disk.raw"), 1 << 20, boot, disk);
}
