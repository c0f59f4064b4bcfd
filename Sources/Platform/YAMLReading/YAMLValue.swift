/// A YAML document whose scalars are kept as written, so that `no` and `010` stay text.
package indirect enum YAMLValue: Hashable, Sendable {
    case null
    case scalar(String)
    case sequence([YAMLValue])
    /// In the file's order. Keys are unique.
    case mapping([Entry])

    package struct Entry: Hashable, Sendable {
        package let key: String
        package let value: YAMLValue
        /// From 1.
        package let line: Int
    }
}
