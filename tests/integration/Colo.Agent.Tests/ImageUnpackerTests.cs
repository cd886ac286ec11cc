using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Testing;

namespace Colo.Agent.Tests;

/// <summary>Each script gets a raw disk in the file "raw", and prints the download.</summary>
public sealed class ImageUnpackerTests : IDisposable
{
    private const int VolumeBytes = 3 << 20;
    private const string Functions = """to() { qemu-img convert -f raw -O "$@" raw image; }; """;

    private readonly TempDirectory directory = new(onTmpfs: true);

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Theory]
    [InlineData("raw", "gzip -1 <image")]
    [InlineData("raw", "head -c 1000 image | gzip; tail -c +1001 image | gzip -1")]
    [InlineData("raw", "xz -0 <image")]
    [InlineData("raw", "xz -0 --format=lzma <image")]
    [InlineData("raw", "bzip2 -1 <image")]
    [InlineData("raw", "pzstd -qc image")]
    [InlineData("raw", "tar --format=oldgnu -Scz image")]
    [InlineData("raw", "tar --format=v7 -c image")]
    [InlineData("raw", """mkdir d; cp image 'd/--a "b" \n $(c) * ä'; cd d; tar --no-unquote -c -- *""")]
    [InlineData("raw", "echo 1.0 >VERSION; touch .keep; tar -c VERSION image .keep")]
    [InlineData("raw", "zstd --long=30 <image")]
    [InlineData("qcow2", "gzip -1 <image")]
    [InlineData("qcow2", "xz -0 <image")]
    [InlineData("qcow2", "zstd <image")]
    [InlineData("qcow2", "bzip2 -1 <image")]
    [InlineData("qcow2 -c -o compression_type=zstd", "cat image")]
    [InlineData("qcow2 -c", "touch metadata.json Vagrantfile; tar -cz metadata.json image Vagrantfile")]
    [InlineData("qcow2 -o extended_l2=on,cluster_size=1M", "cat image")]
    [InlineData(
        "qcow2 -o compression_type=zstd,extended_l2=on",
        "qemu-img resize -q image 3M; qemu-io -c 'write -q 2M 4k' image; qemu-img convert image want; cat image")]
    [InlineData("vmdk", "cat image")]
    [InlineData("vmdk", "touch a.vmx a.vmxf a.vmsd vmware.log; tar -c a.* vmware.log image")]
    [InlineData("vmdk -o subformat=streamOptimized", "touch a.ovf a.mf; gzip -k image; tar --format=ustar -c a.ovf image.gz a.mf")]
    [InlineData("vpc", "cat image")]
    [InlineData("vpc -o subformat=fixed", "zstd <image")]
    [InlineData("vhdx", "cat image")]
    [InlineData("vdi", "cat image")]
    public async Task The_disk_equals_what_qemu_img_converts(string format, string script)
    {
        await using IBlockDevice disk = await OpenAsync($"to {format}; qemu-img convert -f {format.Split(' ')[0]} image want; {script}");

        byte[] expected = await File.ReadAllBytesAsync(directory.File("want"), Token);
        byte[] actual = new byte[disk.LengthBytes];
        (await disk.ReadAsync(0, actual)).ShouldBe(BlockStatus.Ok);
        actual.AsSpan().CommonPrefixLength(expected).ShouldBe(expected.Length);
        actual.AsSpan(expected.Length).IsAllZero().ShouldBeTrue();
    }

    [Theory]
    [InlineData("gzip -1 <raw | head -c -4", "gzip file is damaged")]
    [InlineData("zstd <raw | head -c -9", "zstd file is damaged")]
    [InlineData("tar -c raw | head -c -99999", "tar file is damaged")]
    [InlineData("to vmdk; head -c -200K image", "VMDK file is damaged")]
    [InlineData("to vmdk; head -c -4K image", "VMDK file is damaged")]
    [InlineData("to qcow2; head -c -4K image", "qcow2 file is damaged")]
    [InlineData("to qcow2 -o compression_type=zstd; head -c -4K image", "qcow2 file is damaged")]
    [InlineData("echo Not found | iconv -t UTF-16LE | gzip", "only 20 bytes")]
    [InlineData("to vdi; head -c -4K image", "VDI file is damaged")]
    [InlineData("to vpc; head -c -4K image", "VHD file is damaged")]
    [InlineData("cp raw b; tar -c raw b", "2 files that may be a disk: \"raw\" (2097152 bytes), \"b\" (2097152 bytes).")]
    [InlineData("head -c 1M /dev/zero | zstd >b.zst; tar -c raw b.zst", "has 2 files")]
    [InlineData("echo >a; touch b c d; tar -c a b c d", "no disk, only \"a\" (1 bytes), \"b\" (0 bytes), \"c\" (0 bytes) and others")]
    [InlineData(@"printf '\1\2\3' >a; tar -c a", "only 3 bytes")]
    [InlineData("zstd --long=31 <raw", "window above 1 GiB")]
    [InlineData(@"printf '\x5d\0\0\0\x60'; xz -0 --format=lzma <raw | tail -c +6", "window above 1 GiB")]
    [InlineData("seq 9999 >n; zstd -q --train-fastcover=k=50,d=8 -B1K --maxdict=1K n -o d; zstd -D d <raw", "separate dictionary")]
    [InlineData("gzip -1 <raw; echo signature", "other data behind its end")]
    [InlineData("zstd <raw; echo signature", "other data behind its end")]
    [InlineData("to vdi; head -c 424 image; printf x; tail -c +426 image", "has a backing file")]
    [InlineData("ln -s $PWD/raw link; tar -c link", "no regular file")]
    [InlineData("head -c 9M /dev/zero | zstd", "needs at least 4Mi")]
    [InlineData("qemu-img create -qf vmdk image 1G; cat image", "needs at least 1024Mi")]
    [InlineData("zstd <raw | gzip | gzip | gzip | gzip", "more than 4 times")]
    [InlineData("to vmdk; qemu-img create -qf vmdk -F vmdk -b $PWD/image top; cat top", "has a backing file")]
    [InlineData("qemu-img create -qf qcow2 -o compression_type=zstd -F raw -b $PWD/raw top; cat top", "has a backing file")]
    [InlineData("to qcow2 -o compression_type=zstd,data_file=$PWD/data; cat image", "in another file")]
    [InlineData(@"to vpc; head -c 63 image; printf '\4'; tail -c +65 image", "has a backing file")]
    [InlineData("to vmdk -o subformat=monolithicFlat; cat image", "format VMDK descriptor")]
    [InlineData("to vmdk -o subformat=twoGbMaxExtentSparse; cat image-s001*", "several files")]
    [InlineData("to vmdk; head -c 12 image; head -c 8 /dev/zero; tail -c +21 image", "several files")]
    [InlineData(@"printf '\xef\xbb\xbf\n\n<!DOCTYPE html>'", "format HTML")]
    [InlineData("""echo '{"error": 1}' | gzip""", "format JSON")]
    [InlineData("echo version https://git-lfs.github.com/spec/v1", "format Git LFS")]
    [InlineData("seq 9999 | gzip", "format text")]
    [InlineData("{ cat raw; printf koly; head -c 508 /dev/zero; } | zstd", "format DMG")]
    [InlineData("gzip </dev/null", "empty file")]
    public async Task A_file_that_is_not_one_whole_disk_is_rejected_by_name(string script, string says)
    {
        FillException failure = await Should.ThrowAsync<FillException>(OpenAsync(script));

        failure.Message.ShouldContain(says);
        failure.RejectsContent.ShouldBeTrue();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_layer_cannot_expand_without_limit() =>
        (await Should.ThrowAsync<FillException>(OpenAsync("{ printf KDMV; head -c 1100M /dev/zero; } | zstd -1")))
            .Message.ShouldContain("expands to more than");

    [Fact]
    public void Oversized_files_share_the_room_of_their_pool_until_they_are_deleted()
    {
        string[] paths = [.. "ab".Select(name => Directory.CreateDirectory(directory.File($"{name}")).FullName + "/download")];
        long hugeBytes = 2 * new DriveInfo(directory.Path).TotalSize;
        using ScratchFile first = new(paths[0], VolumeBytes, TimeProvider.System) { LengthBytes = hugeBytes };
        using ScratchFile second = new(paths[1], VolumeBytes, TimeProvider.System) { LengthBytes = VolumeBytes };
        Should.Throw<FillException>(first.RequireRoom);
        Should.NotThrow(second.RequireRoom);

        second.LengthBytes++;
        Should.Throw<FillException>(second.RequireRoom).LacksRoom.ShouldBeTrue();

        File.Delete(paths[0]);
        Should.NotThrow(second.RequireRoom);
    }

    public void Dispose() => directory.Dispose();

    private async Task<IBlockDevice> OpenAsync(string script)
    {
        await File.WriteAllBytesAsync(directory.File("raw"), ImageServer.Content(2 << 20), Token);
        (await Tool.RunAsync("bash", "-ec", $"cd \"$0\"; exec >download; {Functions}{script}", directory.Path)).EnsureSuccess();
        return await new ImageUnpacker(directory.File("download"), VolumeBytes, TimeProvider.System, _ => { }).OpenAsync(Token);
    }
}
