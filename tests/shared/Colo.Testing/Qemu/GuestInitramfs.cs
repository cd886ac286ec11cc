using Colo.Testing.Local;

namespace Colo.Testing.Qemu;

/// <summary>The distribution's kernel, and an initramfs with busybox, the virtio modules and an init script.</summary>
public sealed record GuestInitramfs(string KernelPath, string InitramfsPath)
{
    /// <summary>Uses the first matching kernel in /boot by name, and prefers cloud kernels.</summary>
    /// <param name="init">The default is guest-init.sh.</param>
    /// <param name="drivers">The modules that the script loads, besides those for a virtio disk.</param>
    /// <param name="series">The start of the kernel's version, such as "6.1.".</param>
    public static async Task<GuestInitramfs> BuildAsync(
        TempDirectory directory, string? init = null, string drivers = "", string series = "")
    {
        string kernel = Directory.GetFiles("/boot", $"vmlinuz-{series}*")
            .OrderByDescending(path => path.Contains("cloud", StringComparison.Ordinal))
            .ThenBy(path => path, StringComparer.Ordinal)
            .FirstOrDefault() ?? throw new FileNotFoundException($"no /boot/vmlinuz-{series}*: the guest needs a kernel (make deps)");
        string version = Path.GetFileName(kernel)["vmlinuz-".Length..];
        string root = Directory.CreateDirectory(directory.File("initramfs")).FullName;
        init ??= Path.Combine(Built.Repository, "tests", "shared", "Colo.Testing", "Qemu", "guest-init.sh");
        string image = directory.File("initramfs.cpio.gz");

        (await Tool.BashAsync(
            $"""
            PATH=$PATH:/usr/sbin:/sbin
            cd {root}
            mkdir -p bin proc dev disk modules
            cp /bin/busybox bin/
            install -m 755 {init} init
            # What modprobe would load, in that order; a driver that is built in is not listed. modinfo unpacks nothing, insmod of
            # busybox takes .ko only, so packed modules are unpacked here.
            for driver in virtio_pci virtio_blk ext4 {drivers}; do
              modprobe -S {version} --show-depends $driver | awk '$1 == "insmod" {"{ print $2 }"}'
            done | awk '!seen[$0]++' | while read -r module; do
              name=$(basename "$module"); name=${"{name%.xz}"}; name=${"{name%.zst}"}
              case $module in
                *.xz) xz -dc "$module" > "modules/$name" ;;
                *.zst) zstd -dcq "$module" > "modules/$name" ;;
                *) cp "$module" "modules/$name" ;;
              esac
              echo "$name" >> modules/order
            done
            find . | cpio --quiet -o -H newc | gzip -1 > {image}
            """)).EnsureSuccess();
        return new GuestInitramfs(kernel, image);
    }
}
