using Colo.Qcow2;
using Colo.Testing;

namespace Colo.Conformance.Tests.Qcow2;

/// <summary>We read foreign images in any layout and never write them.</summary>
public sealed class WrittenByQemuTests : IDisposable
{
    private readonly TempDirectory directory = new(onTmpfs: true);

    private string ImagePath => directory.File("theirs.qcow2");

    public void Dispose() => directory.Dispose();

    [Theory]
    [InlineData("cluster_size=512")]
    [InlineData("cluster_size=4k,refcount_bits=1")]
    [InlineData("cluster_size=64k")]
    [InlineData("cluster_size=2M,refcount_bits=64")]
    [InlineData("cluster_size=128k,extended_l2=on,refcount_bits=8")]
    [InlineData("cluster_size=64k,preallocation=metadata")]
    [InlineData("cluster_size=64k,preallocation=falloc")]
    [InlineData("cluster_size=64k,preallocation=full")]
    [InlineData("cluster_size=64k,lazy_refcounts=on")]
    [InlineData("cluster_size=64k,compression_type=zstd")]
    [InlineData("compat=0.10,cluster_size=64k")]
    [InlineData("compat=0.10,cluster_size=4k")]
    public async Task We_read_what_qemu_wrote_and_do_not_write_it(string options)
    {
        await CreateAsync(options);
        await QemuImg.IoAsync(
            ImagePath, "write -P 0x11 0 70k", "write -P 0x22 500k 1M", "write -z 600k 128k", "write -P 0x33 2900k 8k", "discard 100k 4k");

        await ShouldReadAsync(await QemuImg.ReadAsync(ImagePath));

        Qcow2Exception error = Should.Throw<Qcow2Exception>(() => Qcow2Image.Open(ImageFile.Open(ImagePath)));
        error.Fault.ShouldBe(Qcow2Fault.NotWritable);
        error.Message.ShouldContain("can only be opened read-only");
    }

    [Theory]
    [InlineData("cluster_size=16k,extended_l2=on")]
    [InlineData("cluster_size=2M,extended_l2=on,preallocation=metadata")]
    [InlineData("compat=0.10,cluster_size=4k")]
    public async Task We_read_an_image_with_snapshots_and_bitmaps(string options)
    {
        await CreateAsync(options);
        await QemuImg.IoAsync(ImagePath, "write -P 0x41 0 700k", "write -P 0x42 1M 300k");
        await QemuImg.RunAsync("snapshot", "-c", "one", ImagePath);
        await QemuImg.IoAsync(ImagePath, "write -P 0x43 200k 100k");
        if (!options.Contains("compat", StringComparison.Ordinal))
        {
            await QemuImg.RunAsync("bitmap", "--add", ImagePath, "tracking");
        }

        await ShouldReadAsync(await QemuImg.ReadAsync(ImagePath));
    }

    [Fact]
    public async Task We_read_an_image_whose_writer_was_killed_with_lazy_refcounts()
    {
        await CreateAsync("lazy_refcounts=on,cluster_size=4k");
        ToolResult aborted = await Tool.RunAsync(
            "qemu-io", "-f", "qcow2", "-c", "write -P 0x66 0 3000000", "-c", "flush", "-c", "abort", ImagePath);
        aborted.ExitCode.ShouldNotBe(0);
        (await Tool.RunAsync("qemu-img", "check", "-f", "qcow2", ImagePath)).ExitCode.ShouldBe(2);

        byte[] expected = new byte[3_000_320];
        expected.AsSpan(0, 3_000_000).Fill(0x66);
        await ShouldReadAsync(expected);
    }

    [Theory]
    [InlineData("cluster_size=64k")]
    [InlineData("cluster_size=512")]
    [InlineData("cluster_size=2M")]
    [InlineData("cluster_size=16k,extended_l2=on")]
    [InlineData("compat=0.10,cluster_size=4k")]
    public async Task We_read_compressed_clusters_between_plain_ones(string options)
    {
        await CompressAsync(options);
        await QemuImg.IoAsync(ImagePath, "write -P 0x11 130k 70k", "write -z 512k 128k");

        await ShouldReadAsync(await QemuImg.ReadAsync(ImagePath));
    }

    [Fact]
    public async Task Clusters_that_are_compressed_with_zstd_are_refused_by_name()
    {
        await CompressAsync("compression_type=zstd");

        ShouldReject("zstd");
    }

    [Theory]
    [InlineData("encrypt.format=luks,encrypt.iter-time=10,encrypt.key-secret=s", "encrypted")]
    [InlineData("encrypt.format=aes,encrypt.key-secret=s", "encrypted")]
    [InlineData("data_file=data.raw", "data in another file")]
    public async Task Encrypted_images_and_images_with_their_data_elsewhere_are_refused_by_name(string options, string says)
    {
        options = options.Replace("data.raw", directory.File("data.raw"), StringComparison.Ordinal);
        await QemuImg.RunAsync("create", "-q", "--object", "secret,id=s,data=geheim", "-f", "qcow2", "-o", options, ImagePath, "1M");

        ShouldReject(says);
    }

    private Task CreateAsync(string options) => QemuImg.RunAsync("create", "-q", "-f", "qcow2", "-o", options, ImagePath, "3000000");

    private async Task CompressAsync(string options)
    {
        await File.WriteAllBytesAsync(directory.File("plain.raw"), ImageServer.Content(3_000_320));
        await QemuImg.RunAsync("convert", "-c", "-f", "raw", "-O", "qcow2", "-o", options, directory.File("plain.raw"), ImagePath);
    }

    private async Task ShouldReadAsync(byte[] expected)
    {
        await using Qcow2Image image = Qcow2Image.Open(ImageFile.Open(ImagePath, readOnly: true));
        QemuImg.ShouldEqual(await QemuImg.ReadAllAsync(image), expected);
    }

    private void ShouldReject(string says)
    {
        Qcow2Exception error = Should.Throw<Qcow2Exception>(() => Qcow2Image.Open(ImageFile.Open(ImagePath, readOnly: true)));
        error.Fault.ShouldBe(Qcow2Fault.Unsupported);
        error.Message.ShouldContain(says);
    }
}
