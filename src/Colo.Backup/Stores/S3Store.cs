using System.Diagnostics;
using System.Net;
using System.Security.Cryptography;
using Amazon.S3;
using Amazon.S3.Model;
using Colo.Contracts;

namespace Colo.Backup.Stores;

internal sealed class S3Store : IObjectStore, IDisposable
{
    /// <summary>The pauses add up to half a minute.</summary>
    private const int TransferAttempts = 8;

    /// <summary>Each operation begins with a listing. So a store that is down is reported after seconds.</summary>
    private const int ListAttempts = 5;

    /// <summary>One connection may die silently. A store that is silent twice is reported, by default within a minute.</summary>
    private const int SilentAttempts = 2;

    /// <summary>Sorts after the names in a repository, and after those of repositories.</summary>
    private const string AfterAllNames = "~";

    private static readonly Backoff Pauses = new(TimeSpan.FromMilliseconds(250), TimeSpan.FromSeconds(16));

    private readonly S3Options options;
    private readonly TimeProvider time;
    private readonly S3Proxy? proxy;
    private readonly S3Credentials credentials;
    private readonly AmazonS3Client client;
    private TimeSpan storeAhead;

    public S3Store(S3Options options, TimeProvider time)
    {
        (this.options, this.time, proxy, credentials) = (options, time, S3Proxy.Of(options), new(options, time));
        client = S3Clients.Create(options, credentials, date => storeAhead = date - time.GetUtcNow());
    }

    public async Task<Listing> ListAsync(string folder, bool recursive, CancellationToken token)
    {
        Listing listing = new([], []);
        ListObjectsV2Request request = new()
        {
            BucketName = options.Bucket,
            Prefix = options.Folder + (folder.Length > 0 ? folder + "/" : ""),
            Delimiter = recursive ? null : "/",
        };
        while (true)
        {
            ListObjectsV2Response page =
                await SendAsync($"list {folder}/", ListAttempts, () => client.ListObjectsV2Async(request, token), token);
            listing.Files.AddRange((page.S3Objects ?? []).Select(file => new StoredFile(
                LastPart(file.Key), file.Size ?? 0, new(file.LastModified?.ToUniversalTime() ?? DateTime.UnixEpoch))));
            listing.Folders.AddRange((page.CommonPrefixes ?? []).Select(prefix => LastPart(prefix.TrimEnd('/'))));
            if (page.IsTruncated != true)
            {
                // A store may repeat the folder after which a page starts.
                return listing with { Folders = [.. listing.Folders.Distinct(StringComparer.Ordinal)] };
            }

            Continue(request, page);
        }
    }

    public Task<bool> TryReadAsync(string path, long offsetBytes, Memory<byte> destination, CancellationToken token) => SendAsync(
        $"read {path}",
        TransferAttempts,
        async () =>
        {
            GetObjectRequest request = new()
            {
                BucketName = options.Bucket,
                Key = options.Folder + path,
                ByteRange = new(offsetBytes, offsetBytes + Math.Max(destination.Length, 1) - 1),
            };
            try
            {
                using GetObjectResponse response = await client.GetObjectAsync(request, token);

                // The SDK reports the length of a chunked answer as 0. An answer that breaks off throws.
                return await response.ResponseStream.ReadAtLeastAsync(destination, destination.Length, throwOnEndOfStream: false, token)
                    == destination.Length;
            }
            catch (AmazonS3Exception e) when (e.ErrorCode == "NoSuchKey" || e.StatusCode == HttpStatusCode.RequestedRangeNotSatisfiable)
            {
                return false;
            }
        },
        token);

    public Task WriteAsync(string path, ArraySegment<byte> content, byte[] sha256, CancellationToken token)
    {
        // A bucket with Object Lock requires it.
        string md5 = Convert.ToBase64String(MD5.HashData(content));
        return SendAsync(
            $"write {path}",
            TransferAttempts,
            () => client.PutObjectAsync(
                new()
                {
                    BucketName = options.Bucket,
                    Key = options.Folder + path,
                    InputStream = new MemoryStream(content.Array!, content.Offset, content.Count, writable: false),
                    MD5Digest = md5,
                    UseChunkEncoding = false,

                    // The SDK signs this hash instead of computing it again.
                    Headers = { ["x-amz-content-sha256"] = Convert.ToHexStringLower(sha256), ContentType = "application/octet-stream" },
                },
                token),
            token);
    }

    public Task DeleteAsync(string path, CancellationToken token) => SendAsync(
        $"delete {path}",
        TransferAttempts,
        async () =>
        {
            try
            {
                return await client.DeleteObjectAsync(options.Bucket, options.Folder + path, token);
            }
            catch (AmazonS3Exception e) when (e.ErrorCode == "NoSuchKey")
            {
                // AWS reports success here, but Google does not.
                return null;
            }
        },
        token);

    public void Direct(ProcessStartInfo restic, string repository)
    {
        string endpoint = options.Endpoint.Length > 0
            ? new Uri(options.Endpoint).GetLeftPart(UriPartial.Authority)
            : $"https://s3.{options.Region}.{client.Config.RegionEndpoint.PartitionDnsSuffix}";
        string path = string.Join('/', (options.Folder + repository).Split('/').Select(Uri.EscapeDataString));
        restic.Environment["RESTIC_REPOSITORY"] = $"s3:{endpoint}/{options.Bucket}/{path}";
        restic.ArgumentList.Add($"--option=s3.region={options.Region}");
        restic.ArgumentList.Add($"--option=s3.bucket-lookup={(options.UsesPathStyle ? "path" : "dns")}");
        if (options.CaFile.Length > 0)
        {
            restic.ArgumentList.Add($"--cacert={options.CaFile}");
        }

        credentials.Direct(restic);
        proxy?.Direct(restic);
    }

    public void Dispose()
    {
        client.Dispose();
        credentials.Dispose();
    }

    /// <summary>Some stores, such as older Ceph, truncate a page without a token. Its last key then continues the listing.</summary>
    private void Continue(ListObjectsV2Request request, ListObjectsV2Response page)
    {
        if (page.NextContinuationToken is { Length: > 0 } next && next != request.ContinuationToken)
        {
            request.ContinuationToken = next;
            return;
        }

        string? last = (page.S3Objects ?? []).Select(file => file.Key)
            .Concat((page.CommonPrefixes ?? []).Select(prefix => prefix + AfterAllNames)).Max(StringComparer.Ordinal);
        (request.StartAfter, request.ContinuationToken) = string.CompareOrdinal(last, request.StartAfter) > 0
            ? (last, (string?)null)
            : throw new BackupException(
                FailureReason.InvalidTarget, $"the store cuts off its list of bucket {options.Bucket}, and cannot continue it");
    }

    private static string LastPart(string key) => key[(key.LastIndexOf('/') + 1)..];

    private async Task<T> SendAsync<T>(string what, int attempts, Func<Task<T>> send, CancellationToken token)
    {
        for (int attempt = 1, silences = 0; ; attempt++)
        {
            bool hasKeys = false;
            try
            {
                await credentials.RefreshAsync(token);
                hasKeys = true;
                return await send();
            }
            catch (Exception e) when (e is not (BackupException or OutOfMemoryException))
            {
                token.ThrowIfCancellationRequested();
                S3Failure failure = new(e, hasKeys ? storeAhead : TimeSpan.Zero);
                bool mayPass = failure.Reason == FailureReason.StoreUnavailable
                    || (failure.HasExpiredKeys && credentials.TryDiscard() && attempt == 1);
                if (!mayPass || attempt == attempts || (failure.IsSilence && ++silences == SilentAttempts))
                {
                    throw Describe(failure, hasKeys ? $"{what} in" : options.UsesWebIdentity ? "get keys from STS for" : "find keys for");
                }
            }

            await Task.Delay(Pauses.AfterFailures(attempt) * (0.75 + (Random.Shared.NextDouble() / 2)), time, token);
        }
    }

    private BackupException Describe(S3Failure failure, string what)
    {
        string cause = credentials.RemoveFrom(failure.Explain(options.IdleTimeout));
        return new(failure.Reason, $"cannot {what} bucket {options.Bucket}: {proxy?.RemovePasswordFrom(cause) ?? cause}");
    }
}
