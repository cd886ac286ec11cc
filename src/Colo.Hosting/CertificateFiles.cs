using System.Security.Cryptography;
using Colo.Contracts;
using Microsoft.Extensions.Logging;

namespace Colo.Hosting;

/// <summary>
/// A program's certificate, key and CA. They are reloaded when the files change, so a renewal needs no restart. If the new files are
/// invalid, the former ones stay in use. Thread-safe.
/// </summary>
/// <remarks>Compares contents, because a mounted Secret consists of symbolic links whose timestamps never change.</remarks>
public sealed class CertificateFiles(TlsOptions options, TimeProvider time, ILogger<CertificateFiles> log)
{
    private static readonly TimeSpan CheckInterval = TimeSpan.FromSeconds(1);

    private readonly Lock gate = new();
    private CertificateSet? current;
    private string content = "";
    private string lastError = "";
    private long checkedAt;

    public bool IsEnabled => options.IsEnabled;

    /// <summary>Read this property for each handshake. It throws if the files have never been valid.</summary>
    public CertificateSet Current
    {
        get
        {
            lock (gate)
            {
                if (current is null || time.GetElapsedTime(checkedAt) >= CheckInterval)
                {
                    checkedAt = time.GetTimestamp();
                    current = Read();
                }

                return current;
            }
        }
    }

    /// <summary>Invalid files at startup are a configuration error. If they become invalid later, the program keeps running.</summary>
    public void RequireValid()
    {
        try
        {
            _ = IsEnabled ? Current : null;
        }
        catch (CryptographicException e)
        {
            throw new OptionsException($"--tls-directory: {e.Message}", e);
        }
    }

    private CertificateSet Read()
    {
        try
        {
            string[] texts =
                [File.ReadAllText(options.CertificatePath), File.ReadAllText(options.KeyPath), File.ReadAllText(options.CaPath)];
            string now = string.Join('\0', texts);
            if (current is not null && content == now)
            {
                return current;
            }

            content = now;
            CertificateSet loaded = CertificateSet.Parse(texts[0], texts[1], texts[2]);
            lastError = "";
            log.CertificateLoaded(loaded.Leaf.Subject, loaded.NotAfter, string.Join(", ", loaded.Authorities.Select(a => a.Subject)));
            if (loaded.NotAfter < time.GetUtcNow().UtcDateTime)
            {
                log.CertificateExpired(loaded.Leaf.Subject, loaded.NotAfter);
            }

            return loaded;
        }
        catch (Exception e) when (current is not null && e is IOException or UnauthorizedAccessException or CryptographicException)
        {
            if (lastError != e.Message)
            {
                lastError = e.Message;
                log.CertificateNotReloaded(options.CertificatePath, e.Message);
            }

            return current!;
        }
    }
}
