using System.CommandLine;
using Colo.Contracts;

namespace Colo.Cli.Output;

internal static class SizeOption
{
    public static Option<ByteQuantity?> Create(string name, string description) => new(name)
    {
        Description = description,
        HelpName = "SIZE",
        CustomParser = result =>
        {
            string text = result.Tokens is [var only] ? only.Value : "";
            if (!ByteQuantity.TryParse(text, out ByteQuantity size) || size.Bytes is < 1 << 20 or > VolumeRules.MaxSizeBytes)
            {
                result.AddError($"{name}: '{text}' is not a size from 1Mi to {new ByteQuantity(VolumeRules.MaxSizeBytes)}, such as 4Gi");
            }

            return size;
        },
    };
}
