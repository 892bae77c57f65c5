"""The blocking client with a real cluster. Each test runs in a process of its own."""

import os
import subprocess
import sys
import textwrap

from clusters import REPOSITORY, TIMEOUT, Cluster


def run_program(cluster: Cluster, code: str) -> list[str]:
    """Returns the printed lines. The program must exit normally, and write nothing to stderr."""
    preamble = f"import asyncio, os, signal, skerry\nplacement = {cluster.placement!r}\n"
    preamble += f"kv = skerry.Client(placement, keyspace='ordered', timeout={TIMEOUT})\n"
    result = subprocess.run(
        [sys.executable, "-W", "ignore::DeprecationWarning", "-c", preamble + textwrap.dedent(code)],
        env={**os.environ, "PYTHONPATH": str(REPOSITORY / "clients" / "python" / "src")},
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )
    assert (result.returncode, result.stderr) == (0, "")
    return result.stdout.splitlines()


def test_threads_share_a_client(cluster: Cluster) -> None:
    code = """
        from concurrent.futures import ThreadPoolExecutor

        def add(number):
            kv.increment("threads/counter")
            with kv.lock("threads", ttl=600):
                entry = kv.get("threads/sum")
                kv.put("threads/sum", number + (entry.value if entry else 0))

        with kv, ThreadPoolExecutor(8) as pool, kv.watch("threads/sum") as watch, kv.changes("threads/") as feed:
            list(pool.map(add, range(16)))
            print([(entry.key, entry.value) for entry in kv.range("threads/")])
            print(any(changes[0].entry and changes[0].entry.value == 120 for changes in watch))
            print(any(batch.changes for batch in feed))
            waiting = pool.submit(list, watch)
            watch.close()
            print(waiting.result(), kv.delete("threads/sum"))
    """
    assert run_program(cluster, code) == ["[('threads/counter', 16), ('threads/sum', 120)]", "True", "True", "[] True"]


def test_an_interrupt_ends_a_wait_and_an_exit_releases_the_locks(cluster: Cluster) -> None:
    code = """
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        first, watch = kv.lock("interrupt", ttl=600), kv.watch("interrupt")
        first.acquire()
        next(watch)
        for wait in (kv.lock("interrupt", ttl=5).acquire, watch.next):
            try:
                signal.setitimer(signal.ITIMER_REAL, 0.3)
                wait()
            except KeyboardInterrupt:
                print("interrupted")
        first.release()
        print(kv.lock("interrupt", ttl=600).acquire())
    """
    assert run_program(cluster, code) == ["interrupted", "interrupted", "True"]
    assert run_program(cluster, "print(kv.lock('interrupt').acquire())") == ["True"]


def test_a_client_works_after_a_fork_only_if_it_has_not_connected(cluster: Cluster) -> None:
    code = """
        for _ in range(2):
            if os.fork() == 0:
                for client in (kv, skerry.Client(placement)):
                    try:
                        print(client.get("fork"), flush=True)
                    except skerry.SkerryError as error:
                        print(error.reason, flush=True)
                raise SystemExit
            print(os.wait()[1], kv.get("fork"), flush=True)
    """
    assert run_program(cluster, code) == ["None", "None", "0 None", "FORKED", "FORKED", "0 None"]


def test_children_that_make_no_call_can_be_forked(cluster: Cluster) -> None:
    code = """
        import subprocess

        for _ in range(30):
            kv.get("fork")
            # With preexec_fn, subprocess makes a full fork, as multiprocessing does.
            print(subprocess.run(["true"], preexec_fn=os.getpid).returncode)
    """
    assert run_program(cluster, code) == ["0"] * 30


def test_both_clients_and_several_event_loops_work_in_one_process(cluster: Cluster) -> None:
    code = """
        async def main():
            async with skerry.AsyncClient(placement, keyspace="ordered", timeout=120) as other:
                for _ in range(50):
                    await asyncio.gather(other.increment("loops"), asyncio.to_thread(kv.increment, "loops"))

        for _ in range(2):
            asyncio.run(main())
            print(kv.get("loops").value)
    """
    assert run_program(cluster, code) == ["100", "200"]


def test_a_client_without_references_is_closed_unless_it_holds_a_lock(cluster: Cluster) -> None:
    code = """
        import gc, time

        def connect():
            return skerry.Client(placement, keyspace="ordered", timeout=120)

        connect().lock("unreferenced", ttl=600).acquire()
        watch, write, dropped = connect().watch("unreferenced"), connect().atomic(), connect()
        dropped.connect()
        tasks = dropped._client._cluster.tasks
        del dropped
        while not tasks.is_closed:
            gc.collect()
            time.sleep(0.01)
        print(kv.lock("unreferenced").acquire(wait=False))
        print(write.put("unreferenced", 1).commit().applied, next(watch)[0].entry.value)
    """
    assert run_program(cluster, code) == ["False", "True 1"]


def test_finalizers_can_close_things_in_the_background_thread_and_at_exit(cluster: Cluster) -> None:
    code = """
        import gc

        class Job:
            def __init__(self):
                self.kv, self.cycle = skerry.Client(placement, keyspace="ordered", timeout=120), self
                self.lock = self.kv.lock("finalizer", ttl=600)
                self.lock.acquire()

            def __del__(self):
                self.lock.release()
                self.kv.close()

        def follow():
            with kv, kv.watch("finalizer") as watch, kv.lock("generator"):
                yield from watch

        gc.disable()
        Job()
        skerry._blocking._background.loop.call_soon_threadsafe(gc.collect)
        job, changes = Job(), follow()
        print(next(changes)[0].type)
    """
    assert run_program(cluster, code) == ["delete"]


def test_a_process_that_gevent_has_patched_gets_the_remedy(cluster: Cluster) -> None:
    code = """
        import sys, types

        sys.modules["gevent.monkey"] = types.SimpleNamespace(is_module_patched=lambda name: name == "threading")
        calls = [lambda: kv.transaction(print), lambda: kv.queue("a").consume(print), kv.lease().__enter__]
        for call in (kv.connect, lambda: asyncio.run(skerry.AsyncClient(placement).connect()), *calls):
            try:
                call()
            except skerry.FailedPreconditionError as error:
                print(error.reason)
    """
    assert run_program(cluster, code) == ["GEVENT"] * 5


def test_a_pool_thread_whose_acquire_failed_can_release_a_later_acquisition(cluster: Cluster) -> None:
    code = """
        from concurrent.futures import ThreadPoolExecutor

        other, lock = kv.lock("pool", ttl=600), kv.lock("pool", ttl=600)
        with ThreadPoolExecutor(1) as pool:
            with other:
                print(pool.submit(lock.acquire, wait=False).result())
            lock.acquire()
            pool.submit(lock.release).result()
            print(lock.held)
            with lock:
                print(pool.submit(lock.acquire).exception().reason)
            lock.acquire()
            pool.submit(lock.release).result()
            print(lock.held)
    """
    assert run_program(cluster, code) == ["False", "False", "ALREADY_ACQUIRED", "False"]


def test_an_interrupt_is_lost_neither_in_another_thread_nor_in_a_collection(cluster: Cluster) -> None:
    code = """
        import _thread, gc, threading

        class Garbage:
            # It only makes the signal pending, as a signal does that arrives while the collector runs.
            __del__ = _thread.interrupt_main

        def collect():
            garbage = Garbage()
            garbage.cycle = garbage
            del garbage
            gc.collect()
            kv.get("signal")

        def wait():
            threading.Timer(0.3, lambda: signal.pthread_kill(threading.get_ident(), signal.SIGINT)).start()
            next(watch)

        signal.signal(signal.SIGINT, signal.default_int_handler)
        watch = kv.watch("signal")
        next(watch)
        for work in (collect, wait):
            try:
                work()
            except KeyboardInterrupt:
                print("interrupted")
    """
    assert run_program(cluster, code) == ["interrupted", "interrupted"]


def test_functions_run_in_the_thread_of_their_caller(cluster: Cluster) -> None:
    code = """
        import threading
        threads, stop = set(), threading.Event()

        def order(tx):
            threads.add(threading.current_thread())
            tx.put("shop/order", tx.get("shop/stock").value)
            tx.enqueue("shop", [entry.key for entry in tx.range("shop/")])
            return tx.count("shop/")

        def handle(message):
            threads.add(threading.current_thread())
            print(message.value, message.attempt, message.last_error)
            if message.attempt == 1:
                raise ValueError("again")
            stop.set()

        def bypass(tx):
            tx.get("shop/stock")
            kv.update("shop/stock", lambda old: old + 1)
            tx.delete("shop/order")

        async def asynchronous(_):
            pass

        print(kv.update("shop/stock", lambda old: 5), kv.transaction(order))
        kv.queue("shop").consume(handle, stop=stop, backoff=[0])
        print(threads == {threading.main_thread()}, kv.queue("shop").count())
        consume = kv.queue("shop").consume
        for call, function in (kv.transaction, bypass), (kv.transaction, asynchronous), (consume, asynchronous):
            try:
                call(function)
            except skerry.InvalidArgumentError as error:
                print(error.reason)
        kv.delete_range("shop/o")
        print(kv.count("shop/"), [entry and entry.value for entry in kv.get_many(["shop/order", "shop/stock"])])
    """
    keys = "['shop/order', 'shop/stock']"
    handled = [f"{keys} 1 None", f"{keys} 2 ValueError: again", "True 0"]
    assert run_program(cluster, code) == ["5 2", *handled, "NESTED_WRITE", "WRONG_TYPE", "WRONG_TYPE", "1 [None, 5]"]


def test_an_interrupt_ends_a_transaction_and_a_consumer_and_an_exit_releases_a_lease(cluster: Cluster) -> None:
    code = """
        signal.signal(signal.SIGALRM, signal.default_int_handler)

        def interrupt(argument):
            print(getattr(argument, "attempt", argument))
            signal.raise_signal(signal.SIGINT)

        def consume_nothing():
            signal.setitimer(signal.ITIMER_REAL, 0.2)
            kv.queue("interrupted/empty").consume(print)

        def consume():
            kv.queue("interrupted").consume(interrupt, visibility_timeout=600, backoff=[0])

        signal.signal(signal.SIGINT, signal.default_int_handler)
        kv.queue("interrupted").enqueue("job")
        for call in lambda: kv.update("interrupted", interrupt), consume_nothing, consume, consume:
            try:
                call()
            except KeyboardInterrupt:
                print("interrupted")
        print(kv.update("interrupted", lambda old: [old], lease=kv.lease(600)))
    """
    expected = ["None", "interrupted", "interrupted", "1", "interrupted", "2", "interrupted", "[None]"]
    assert run_program(cluster, code) == expected
    assert run_program(cluster, "print(kv.get('interrupted'))") == ["None"]


def test_a_handler_that_returns_unfinished_work_has_not_succeeded(cluster: Cluster) -> None:
    code = """
        from concurrent.futures import ThreadPoolExecutor

        def handle(message):
            print(message.last_error)
            return pool.submit(int, "a") if message.attempt == 1 else (print(one) for one in "a")

        queue = kv.queue("unfinished")
        queue.enqueue_many(["job"])
        with ThreadPoolExecutor(1) as pool:
            try:
                queue.consume(handle, backoff=[0])
            except skerry.InvalidArgumentError as error:
                print(error.reason, queue.count())
    """
    failure = "ValueError: invalid literal for int() with base 10: 'a'"
    assert run_program(cluster, code) == ["None", failure, "WRONG_TYPE 1"]
