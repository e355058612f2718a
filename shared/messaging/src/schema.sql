-- A row is an outbox frame: the encoded messages of one bucket, written by one transaction.
CREATE TABLE IF NOT EXISTS outbox (
    id            bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    bucket        smallint NOT NULL,
    message_count integer NOT NULL,
    messages      bytea NOT NULL,
    written_at    timestamptz NOT NULL DEFAULT now()
);

-- The next offset of each partition, updated in the transaction that stores a batch's effects. The free space on each page
-- allows HOT updates, which don't touch the index.
CREATE TABLE IF NOT EXISTS inbox_position (
    topic       text NOT NULL,
    partition   integer NOT NULL,
    next_offset bigint NOT NULL,
    PRIMARY KEY (topic, partition)
) WITH (fillfactor = 10);

-- ALTER TABLE locks its table even if it changes nothing. It would wait for a running backup, and all writes for it.
DO $$ BEGIN
    IF (SELECT reloptions IS NULL FROM pg_class WHERE oid = 'outbox'::regclass) THEN
        -- Frames live for milliseconds, so compressing them is not worth the time.
        ALTER TABLE outbox ALTER COLUMN messages SET STORAGE EXTERNAL;

        -- Every row is deleted soon. Vacuum after a fixed number of dead rows instead of a share of the table, so that
        -- the relay never reads past many of them.
        ALTER TABLE outbox SET (
            autovacuum_vacuum_scale_factor = 0,
            autovacuum_vacuum_threshold = 1000,
            autovacuum_vacuum_insert_scale_factor = 0,
            autovacuum_vacuum_cost_delay = 0,
            autovacuum_analyze_scale_factor = 0,
            autovacuum_analyze_threshold = 10000,
            toast.autovacuum_vacuum_scale_factor = 0,
            toast.autovacuum_vacuum_threshold = 5000,
            toast.autovacuum_vacuum_cost_delay = 0
        );
    END IF;

    IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'inbox_position'::regclass AND attname = 'max_timestamp') THEN
        -- No message below next_offset has a later timestamp, in Unix milliseconds.
        ALTER TABLE inbox_position ADD COLUMN max_timestamp bigint NOT NULL DEFAULT extract(epoch FROM now()) * 1000;
    END IF;
END $$;
