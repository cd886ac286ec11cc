using YamlDotNet.Core;
using YamlDotNet.Core.Events;
using YamlDotNet.Serialization;
using YamlDotNet.Serialization.NodeTypeResolvers;

namespace Colo.Kubernetes;

/// <summary>Loads a manifest or a kubeconfig within limits. Each fault of its content is a <see cref="YamlException"/>.</summary>
public static class YamlFile
{
    /// <summary>Enough for a kubeconfig with the certificates of a thousand clusters.</summary>
    public const int MaxBytes = 16 << 20;

    /// <summary>Keys count too. This is enough for hundreds of objects with their status and managedFields.</summary>
    public const int MaxValues = 250_000;

    /// <summary>The deepest real input, managedFields in a List, has about 12 levels.</summary>
    private const int MaxDepth = 64;

    private static readonly IDeserializer Untyped = new DeserializerBuilder()
        .WithNodeDeserializer(new ScalarsAsWritten(), where => where.OnTop())
        .WithoutNodeTypeResolver<TagNodeTypeResolver>()
        .WithoutNodeTypeResolver<PreventUnknownTagsNodeTypeResolver>()
        .Build();

    /// <summary>Disposes the stream, which may be a pipe or a device without an end.</summary>
    public static string ReadText(Stream stream)
    {
        using BinaryReader input = new(stream);
        byte[] content = input.ReadBytes(MaxBytes + 1);
        using StreamReader reader = new(new MemoryStream(content));
        return content.Length <= MaxBytes ? reader.ReadToEnd() : throw Error(Mark.Empty, $"the file is larger than {MaxBytes >> 20} MiB");
    }

    /// <summary>An alias counts against the limits like a copy of its anchor, so callers may walk the result recursively.</summary>
    /// <returns>The documents. A value is a <see cref="Scalar"/>, or a list or dictionary of values.</returns>
    public static List<object> Load(string text)
    {
        // The library would take the zeroes at the end of a damaged file for white space.
        LimitedParser parser = text.Contains('\0', StringComparison.Ordinal)
            ? throw Error(Mark.Empty, "not a text file: it must be UTF-8, or UTF-16 with a byte order mark")
            : new(new(new StringReader(text)));
        List<object> documents = [];
        parser.Consume<StreamStart>();
        while (parser.Accept<DocumentStart>(out _))
        {
            documents.Add(Untyped.Deserialize<object>(parser));
        }

        (int values, long characters) = (0, 0);
        documents.ForEach(document => Measure(document, 1));
        return documents;

        void Measure(object node, int depth)
        {
            characters += (node as Scalar)?.Value.Length ?? 0;
            RequireLimits(Mark.Empty, depth, ++values, characters, " once its aliases are expanded");
            foreach (object inner in node is Dictionary<object, object> map ? map.Keys.Concat(map.Values) : node as List<object> ?? [])
            {
                Measure(inner, depth + 1);
            }
        }
    }

    public static YamlException Error(Mark at, string message) => new(at, at, message);

    private static void RequireLimits(Mark at, int depth, int values, long characters = 0, string when = "")
    {
        string? excess = depth > MaxDepth ? $"{MaxDepth} levels of nesting"
            : values > MaxValues ? $"{MaxValues} keys and values"
            : characters > MaxBytes ? $"{MaxBytes >> 20} MiB of text"
            : null;
        if (excess is not null)
        {
            throw Error(at, $"the file has more than {excess}{when}");
        }
    }

    /// <summary>Keeps the place and the quotes of each key and value.</summary>
    private sealed class ScalarsAsWritten : INodeDeserializer
    {
        public bool Deserialize(
            IParser reader, Type expectedType, Func<IParser, Type, object?> nestedObjectDeserializer, out object? value,
            ObjectDeserializer rootDeserializer) => (value = reader.TryConsume<Scalar>(out Scalar? scalar) ? scalar : null) is not null;
    }

    /// <summary>Stops at a limit, before the rest of the file takes time and memory. It gives each syntax error a place.</summary>
    private sealed class LimitedParser(Scanner scanner) : IParser
    {
        private readonly Parser parser = new(scanner);
        private int depth;
        private int values;

        public ParsingEvent? Current => parser.Current;

        public bool MoveNext()
        {
            bool hasNext;
            try
            {
                hasNext = parser.MoveNext();
            }
            catch (YamlException e)
            {
                // Some errors, such as a tab in the indentation, have no place.
                throw Error(e.End.Index == 0 ? scanner.CurrentPosition : e.Start, "not YAML: " + e.Message);
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                // For some malformed text, the library throws general exceptions.
                throw Error(Current?.End ?? Mark.Empty, "not YAML: check the brackets, quotes and indentation from here on");
            }

            if (Current is NodeEvent or AnchorAlias)
            {
                RequireLimits(Current.Start, depth + 1, ++values);
            }

            depth += Current is SequenceStart or MappingStart or SequenceEnd or MappingEnd ? Current.NestingIncrease : 0;
            return hasNext;
        }
    }
}
