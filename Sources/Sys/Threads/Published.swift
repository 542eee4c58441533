public import Synchronization

/// A value that one thread publishes and other threads read. A reader that uses `Latest` takes the
/// lock only after the value has changed.
@usableFromInline
package final class Published<Value: Sendable>: Sendable {
  // Declared before `current`, so that its offset in the object is a constant, whatever the size of
  // `Value`.
  private let count = Atomic<UInt64>(1)
  @usableFromInline let current: Mutex<Value>

  package init(_ value: Value) {
    current = Mutex(value)
  }

  /// A counter that increases with each publication. Read it before calling `load`. In that order,
  /// a reader may load the same value twice, but never misses a new value.
  @inline(__always)
  package var generation: UInt64 { count.load(ordering: .acquiring) }

  /// Returns the value that was published last. This may wait for the lock, which a publisher holds
  /// for only a few assignments.
  @inlinable
  package func load() -> Value {
    current.withLock { $0 }
  }

  /// - Returns: the previous value.
  @discardableResult
  package func publish(_ value: Value) -> Value {
    update { current in
      defer { current = value }
      return current
    }
  }

  package func update<Result>(_ change: (inout Value) -> Result) -> Result {
    defer { count.add(1, ordering: .releasing) }
    return current.withLock { change(&$0) }
  }
}

/// One thread's copy of a published value.
package final class Latest<Value: Sendable> {
  private let source: Published<Value>
  private var generation: UInt64
  /// The value at the last call of `refresh`.
  package private(set) var value: Value

  package init(of source: Published<Value>) {
    self.source = source
    generation = source.generation
    value = source.load()
  }

  /// Loads the value again if a new one was published. Otherwise it costs one atomic load.
  ///
  /// - Returns: whether a new value was loaded.
  @inline(__always)
  package func refresh() -> Bool {
    let published = source.generation
    if published == generation { return false }
    reload(published)
    return true
  }

  @inline(never)
  private func reload(_ published: UInt64) {
    generation = published
    value = source.load()
  }
}
