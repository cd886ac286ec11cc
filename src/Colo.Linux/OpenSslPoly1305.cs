using System.Runtime.InteropServices;

namespace Colo.Linux;

/// <summary>Poly1305 from the OpenSSL that .NET's own cryptography uses. It has vector code, and .NET does not expose it.</summary>
public static partial class OpenSslPoly1305
{
    public const int KeyBytes = 32, TagBytes = 16;

    private const string Library = "libcrypto.so.3";

    /// <summary>False with another major version of OpenSSL, and in its FIPS mode.</summary>
    public static bool IsSupported { get; } =
        NativeLibrary.TryLoad(Library, out _) && TryCompute(new byte[KeyBytes], [], new byte[TagBytes]);

    /// <param name="key">r and s of RFC 8439. It must be used only once.</param>
    public static void Compute(ReadOnlySpan<byte> key, ReadOnlySpan<byte> text, Span<byte> tag)
    {
        if (!TryCompute(key, text, tag))
        {
            throw new InvalidOperationException("OpenSSL cannot compute a Poly1305 tag");
        }
    }

    private static bool TryCompute(ReadOnlySpan<byte> key, ReadOnlySpan<byte> text, Span<byte> tag)
    {
        if (Mac(0, "POLY1305", 0, 0, 0, key, (nuint)key.Length, text, (nuint)text.Length, tag, (nuint)tag.Length, out _) != 0)
        {
            return true;
        }

        // .NET would report this thread's queue of errors as its own.
        ClearErrors();
        return false;
    }

    [LibraryImport(Library, EntryPoint = "EVP_Q_mac", StringMarshalling = StringMarshalling.Utf8)]
    private static partial nint Mac(
        nint context,
        string name,
        nint properties,
        nint algorithm,
        nint parameters,
        ReadOnlySpan<byte> key,
        nuint keyBytes,
        ReadOnlySpan<byte> text,
        nuint textBytes,
        Span<byte> tag,
        nuint tagBytes,
        out nuint writtenBytes);

    [LibraryImport(Library, EntryPoint = "ERR_clear_error")]
    private static partial void ClearErrors();
}
